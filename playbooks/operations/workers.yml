---
# Shows the tasks that each worker is running.
#   -e workers_application=<name>
#   -e workers_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: workers
    __operation_title: Show the running tasks
