---
# Runs the on-call operation `__operation_name` on the hosts of the deployment's groups, in a play named `__operation_title`.
- name: Read which hosts belong to the deployment
  import_playbook: identity.yml

- name: "{{ __operation_title | default('Run the operation') }}"
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: ../operations/tasks/operate.yml
