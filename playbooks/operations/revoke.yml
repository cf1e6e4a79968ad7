---
# Cancels a scheduled task, or revokes a waiting or running task.
#   -e revoke_id=<id>
#   -e revoke_terminate=true
#   -e revoke_application=<name>
#   -e revoke_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: revoke
    __operation_title: Stop a task
