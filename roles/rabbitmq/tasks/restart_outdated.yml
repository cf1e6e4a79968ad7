---
# Run this on one host at a time.
- name: Restart the node if it uses replaced libraries
  celery_platform.stack.rabbitmq_restart:
    service: "{{ __rabbitmq_service }}"
    node: "{{ __rabbitmq_node }}"
    cluster: "{{ __rabbitmq_cluster }}"
    if_outdated: true
    patience: "{{ __rabbitmq_patience }}"
    port_mapper_files: ["{{ __rabbitmq_epmd_sandbox }}"]
  register: __rabbitmq_restart
