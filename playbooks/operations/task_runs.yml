---
# Shows each task's runs, errors, duration and wait. docs/commands/tasks.md lists the tasks_ variables.
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: tasks
    __operation_title: Show the runs of the tasks
