---
# Sends a test alert from each sender on the hosts, and shows the receivers' answers.
- name: Check the deployment ID
  import_playbook: ../_identity.yml

- name: Check the delivery of alerts
  hosts: ~^celery_platform$:localhost
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  vars: {__operation_name: test-alert}
  tasks:
    - name: Run the operation
      ansible.builtin.import_tasks: tasks/operate.yml
