---
- name: Configure Flower and the proxy
  hosts: "{{ groups | celery_platform.stack._hosts('celery_flower:monitoring') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    # The services need what it works out: the virtual environment, and what they are restarted for.
    - name: Configure the broker monitoring services
      ansible.builtin.import_role: {name: celery_platform.stack.celery_monitor, rolespec_validate: false}
      tags: [celery_flower, exporters]

    - name: Configure Flower
      ansible.builtin.import_role: {name: celery_platform.stack.celery_flower, rolespec_validate: false}
      when: "'celery_flower' in group_names"

    - name: Configure the proxy
      ansible.builtin.import_role: {name: celery_platform.stack.monitoring_proxy, rolespec_validate: false}
