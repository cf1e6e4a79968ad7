---
- name: Configure RabbitMQ
  ansible.builtin.import_tasks: configure.yml
  tags: [rabbitmq_configure]

- name: Start RabbitMQ
  ansible.builtin.import_tasks: start.yml
  tags: [rabbitmq_start]
