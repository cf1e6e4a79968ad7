---
# Sends a test alert from each sender on the hosts, and shows the receivers' answers.
- name: Run the operation
  import_playbook: ../stages/on_call.yml
  vars:
    __operation_name: test-alert
    __operation_title: Check the delivery of alerts
