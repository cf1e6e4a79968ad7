---
# Where the preflight saw all nodes in one cluster, they are not asked again.
- name: Read which cluster each node belongs to
  celery_platform.stack.rabbitmq_info:
    node: "{{ __rabbitmq_node }}"
  register: __rabbitmq_started
  when: not __rabbitmq_complete

- name: Configure cluster membership
  celery_platform.stack.rabbitmq_join:
    node: "{{ __rabbitmq_node }}"
    nodes: "{{ __rabbitmq_nodes }}"
    names_file: "{{ __rabbitmq_inetrc }}"
    known: "{{ __rabbitmq_present | map('extract', hostvars, '__rabbitmq_started') }}"
  throttle: 1
  any_errors_fatal: true
  when: not __rabbitmq_complete

- name: Remove nodes that left the inventory
  celery_platform.stack.rabbitmq_forget:
    node: "{{ __rabbitmq_node }}"
    nodes: "{{ __rabbitmq_nodes }}"
    members: "{{ __rabbitmq_members }}"
  run_once: true
  when: not __rabbitmq_complete
