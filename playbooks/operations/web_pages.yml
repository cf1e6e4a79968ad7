---
# Shows where to open Flower and the dashboards. It connects to no host.
- name: Show the address of the web pages
  hosts: "{{ groups | celery_platform.stack._hosts('celery_flower:monitoring') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Show the address of the web pages
      ansible.builtin.import_role:
        name: celery_platform.stack.monitoring_proxy
        tasks_from: address.yml
        rolespec_validate: false
