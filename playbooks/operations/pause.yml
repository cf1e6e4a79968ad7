---
# Stops all workers from consuming a queue, until resume.yml is run.
#   -e pause_queue=<name>
#   -e '{"pause_reason": "<text>"}'
#   -e pause_application=<name>
#   -e pause_format=json
- name: Read which hosts belong to the deployment
  import_playbook: ../_identity.yml

- name: Stop consuming the queue
  # Not celery_worker: Ansible skips a play without hosts, and reports success.
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: pause}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
