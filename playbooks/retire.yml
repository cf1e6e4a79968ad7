---
# Before the brokers forget its users: its workers finish their tasks.
- name: Remove retired applications
  hosts: all:!~^celery_alias$
  become: true
  gather_facts: false
  tasks:
    - name: Remove applications
      ansible.builtin.import_role:
        name: celery_app
        tasks_from: retire.yml
