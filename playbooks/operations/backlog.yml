---
# Counts the waiting tasks by name, or sets aside, replays or deletes the tasks of one name.
#   -e "backlog_do='set-aside NAME'"   count (the default), set-aside, list, replay or delete, with its options
#   -e backlog_queue=<name>            for count and set-aside
#   -e backlog_sure=yes                required by delete
#   -e backlog_application=<name>
#   -e backlog_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: backlog
    __operation_title: Show or change the backlog
