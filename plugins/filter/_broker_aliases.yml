---
DOCUMENTATION:
  name: _broker_aliases
  author: Celery Platform
  short_description: Find the inventory's own brokers in custom URLs (internal)
  description: A DNS alias or a load balancer must be named in the broker's certificate, which identifies it.
  positional: _input, groups, hostvars, any_rabbitmq
  options:
    _input: {description: Broker and result backend URLs., type: list, elements: str, required: true}
    groups: {description: The inventory's groups., type: dict, required: true}
    hostvars: {description: The hosts' variables., type: dict, required: true}
    any_rabbitmq:
      description: Whether every RabbitMQ URL counts if the inventory has RabbitMQ, because its certificate's names are unknown.
      type: bool
      default: false

EXAMPLES: |
  - name: Show the aliases
    ansible.builtin.debug:
      msg: "{{ [celery_app_broker_url] | celery_platform.stack._broker_aliases(groups, hostvars) }}"

RETURN:
  _value:
    description: The aliases as C(host:port).
    type: list
