---
# Shows the journal of the workers, beat and companions, merged by time. docs/commands/logs.md lists the logs_ variables.
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: logs
    __operation_title: Show the logs
