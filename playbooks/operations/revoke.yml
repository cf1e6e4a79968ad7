---
# Cancels a scheduled task, or revokes a waiting or running task.
#   -e revoke_id=<id>
#   -e revoke_terminate=true
#   -e revoke_application=<name>
#   -e revoke_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Stop a task
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: revoke}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
