---
# Lets the workers consume a paused queue again.
#   -e resume_queue=<name>
#   -e resume_application=<name>
#   -e resume_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Start consuming the queue
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: resume}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
