---
# Shows the concurrency limits and the tasks that hold their slots.
#   -e limits_application=<name>
#   -e limits_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Show the concurrency limits
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: limits}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
