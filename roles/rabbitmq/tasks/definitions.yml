---
# One node is enough, because RabbitMQ replicates definitions.
- name: Configure vhosts, users, permissions, policies and queues
  celery_platform.stack.rabbitmq_definitions:
    node: "{{ __rabbitmq.node }}"
    mark: "{{ __rabbitmq.mark }}"
    definitions: "{{ __rabbitmq.definitions }}"
    custom: "{{ __rabbitmq.custom }}"
    passwords: "{{ __rabbitmq.passwords }}"
  register: __rabbitmq_defined
  run_once: true
  # Each export of the definitions starts an Erlang VM, so skip this task if the preflight's comparison found no difference.
  when: >-
    __site_follows_preflight is not defined or __rabbitmq_compared.changes is not defined
    or (__rabbitmq_compared.changes + __rabbitmq_compared.left) | length > 0 or __rabbitmq.restarted or not __rabbitmq.complete
