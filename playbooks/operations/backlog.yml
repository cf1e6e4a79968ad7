---
# Counts the waiting tasks by name, or sets aside, replays or deletes the tasks of one name.
#   -e "backlog_do='set-aside NAME'"   count (the default), set-aside, list, replay or delete, with its options
#   -e backlog_queue=<name>            for count and set-aside
#   -e backlog_sure=yes                required by delete
#   -e backlog_application=<name>
#   -e backlog_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show or change the backlog
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: backlog}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
