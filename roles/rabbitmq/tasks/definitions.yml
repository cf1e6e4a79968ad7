---
# Any node does: what it is told, it tells the others.
- name: Configure vhosts, users, permissions, policies and queues
  celery_platform.stack.rabbitmq_definitions:
    node: "{{ __rabbitmq.node }}"
    mark: "{{ __rabbitmq.mark }}"
    definitions: "{{ __rabbitmq.definitions }}"
    custom: "{{ __rabbitmq.custom }}"
    passwords: "{{ __rabbitmq.passwords }}"
  register: __rabbitmq_defined
  run_once: true
