---
# Shows the tasks that each worker is running.
#   -e workers_application=<name>
#   -e workers_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show the running tasks
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: workers}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
