---
# Shows each task's runs, errors, duration and wait. docs/reference/commands.md lists the tasks_ variables.
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show the runs of the tasks
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: tasks}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
