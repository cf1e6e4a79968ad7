---
# Lists the dead letters of all applications, or replays or purges them.
#   -e "dead_letters_do='replay ID'"   list (the default), show, replay or purge, with the options of `celery-platform dead-letters`
#   -e dead_letters_sure=yes           required by `purge --all`, unless that has --yes
#   -e dead_letters_application=<name>
#   -e dead_letters_format=json
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: dead-letters
    __operation_title: Show or change the dead letters
