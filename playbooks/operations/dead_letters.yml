---
# Lists the dead letters of all applications, or replays or purges them.
#   -e "dead_letters_do='replay ID'"   list (the default), show, replay or purge, with the options of `celery-platform dead-letters`
#   -e dead_letters_sure=yes           required by `purge --all`, unless that has --yes
#   -e dead_letters_application=<name>
#   -e dead_letters_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show or change the dead letters
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: dead-letters}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
