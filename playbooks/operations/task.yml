---
# Reports where a task is, with its attempts and its log entries from all hosts.
#   -e task_id=<id>
#   -e task_application=<name>
#   -e task_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: task
    __operation_title: Show where a task is
