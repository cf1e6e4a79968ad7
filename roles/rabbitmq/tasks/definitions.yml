---
# Any node does: what it is told, it tells the others.
- name: Configure vhosts, users, permissions, policies and queues
  celery_platform.stack.rabbitmq_definitions:
    node: "{{ __rabbitmq_node }}"
    mark: "{{ __rabbitmq_mark }}"
    definitions: "{{ site_rabbitmq_definitions }}"
    passwords: "{{ site_rabbitmq_passwords }}"
  register: __rabbitmq_defined
  run_once: true
