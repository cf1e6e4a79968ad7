---
- name: Configure RabbitMQ
  ansible.builtin.import_tasks: configure.yml
  any_errors_fatal: true
  tags: [rabbitmq_configure]

- name: Start RabbitMQ
  ansible.builtin.import_tasks: start.yml
  any_errors_fatal: true
  tags: [rabbitmq_start]
