---
# Shows the journal of the workers, beat and companions, merged by time. docs/reference/commands.md lists the logs_ variables.
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show the logs
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: logs}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
