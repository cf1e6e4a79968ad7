---
# Shows the concurrency limits and the tasks that hold their slots.
#   -e limits_application=<name>
#   -e limits_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: limits
    __operation_title: Show the concurrency limits
