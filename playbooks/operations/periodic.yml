---
# Lists the periodic tasks with their last and next runs, or sends one now.
#   -e "periodic_do='run NAME'"   list (the default) or run
#   -e periodic_application=<name>
#   -e periodic_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: periodic
    __operation_title: Show or run periodic tasks
