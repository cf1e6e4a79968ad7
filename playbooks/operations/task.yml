---
# Reports where a task is, with its attempts and its log entries from all hosts.
#   -e task_id=<id>
#   -e task_application=<name>
#   -e task_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show where a task is
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: task}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
