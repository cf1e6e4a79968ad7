---
- name: Configure RabbitMQ
  hosts: "{{ groups | celery_platform.stack._hosts('rabbitmq') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Configure RabbitMQ
      ansible.builtin.import_role: {name: celery_platform.stack.rabbitmq, rolespec_validate: false}
