---
# Lists the periodic tasks with their last and next runs, or sends one now.
#   -e "periodic_do='run NAME'"   list (the default) or run
#   -e periodic_application=<name>
#   -e periodic_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show or run periodic tasks
  # Not celery_beat: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: periodic}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
