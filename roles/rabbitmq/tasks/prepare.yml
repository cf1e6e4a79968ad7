---
- name: Check the configuration with the installed RabbitMQ
  celery_platform.stack.rabbitmq_check:
    node: "{{ __rabbitmq.node }}"
    nodes: "{{ __rabbitmq.nodes }}"
    settings: "{{ __rabbitmq_settings_text }}"
    plugins: "{{ rabbitmq_plugins }}"
    pending_files: "{{ __rabbitmq.pending_files }}"
  register: __rabbitmq_rechecked
  failed_when: __rabbitmq_rechecked.problems is not defined or __rabbitmq_rechecked.problems | length > 0
  any_errors_fatal: true
  when: not __probe.rabbitmq_check_complete | default(false)
  tags: [rabbitmq_configure, rabbitmq_start, rabbitmq_cluster]

- name: Reload or stop a faulty node
  celery_platform.stack._rabbitmq_repair:
    node: "{{ __rabbitmq.node }}"
    cluster: "{{ __rabbitmq.cluster }}"
    fault: "{{ __rabbitmq.checked.fault }}"
    all_faulty: "{{ __rabbitmq.faults | length >= __rabbitmq.cluster | length }}"
  register: __rabbitmq_repaired
  # With pki_replace, this run may have replaced the CA of a healthy node.
  when: __rabbitmq.checked.fault != '' or not __probe.rabbitmq_running | default(false) or pki_replace | bool
  tags: [rabbitmq_start]

# A single node's settings can cut it off from the nodes whose replicas it still needs.
- name: Remove the other nodes before this node runs alone
  celery_platform.stack.rabbitmq_forget:
    node: "{{ __rabbitmq.node }}"
    nodes: "{{ __rabbitmq.nodes }}"
    members: "{{ __rabbitmq.members }}"
  register: __rabbitmq_left_alone
  when: __rabbitmq.nodes | length == 1 and __rabbitmq.info.nodes | length > 1 and not __rabbitmq.adopted
  tags: [rabbitmq_configure, rabbitmq_start, rabbitmq_cluster]

# All nodes get the addresses now: the rolling restart may stop at a node that the queues need until a new node has joined.
- name: Configure the addresses of the other nodes
  celery_platform.stack.config_files:
    files:
      - {path: "{{ __rabbitmq_inetrc }}", template: inetrc.j2}
      - {path: "{{ __rabbitmq_nodes_file }}", template: nodes.conf.j2}
  when: __rabbitmq.takes_turn and not __rabbitmq.complete
  tags: [rabbitmq_configure]
