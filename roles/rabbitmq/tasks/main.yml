---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    # What a team's own certificate needs depends on this role, so it is checked here too.
    common_roles: "{{ ['rabbitmq'] + (['pki'] if 'pki' in group_names and not pki_private_ca | bool else []) }}"
  when: __common_packages is not defined or 'rabbitmq' not in __probe.roles
  tags: [rabbitmq, rabbitmq_preflight, rabbitmq_install, "{{ __site_covered | default([]) }}"]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [rabbitmq]}
  when: "'rabbitmq' not in __common_secrets.unchanged | default([])"
  tags: [rabbitmq, rabbitmq_configure, rabbitmq_start, rabbitmq_cluster, rabbitmq_definitions, "{{ __site_covered | default([]) }}"]

- name: Show the files that a new RabbitMQ would get
  ansible.builtin.include_tasks:
    file: configure.yml
    apply:
      tags: [always]
  when: ansible_check_mode and __rabbitmq.package in __probe.missing_packages
  tags: [rabbitmq, rabbitmq_configure]

# A check on a bare host ends here: what follows needs the package's user and folders.
- name: Configure and run RabbitMQ
  when: not ansible_check_mode or __rabbitmq.package not in __probe.missing_packages
  tags: [rabbitmq]
  block:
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

    # Before the turns, which may stop at a node that the queues need until a new one has joined.
    - name: Configure the addresses of the other nodes
      celery_platform.stack.config_files:
        files:
          - {path: "{{ __rabbitmq_inetrc }}", template: inetrc.j2}
          - {path: "{{ __rabbitmq_nodes_file }}", template: nodes.conf.j2}
      when: __rabbitmq.takes_turn and not __rabbitmq.complete
      tags: [rabbitmq_configure]

    - name: Configure a single or stopped node
      ansible.builtin.include_tasks: node.yml
      when: not __rabbitmq.takes_turn
      tags: [rabbitmq_configure, rabbitmq_start]

    # Ansible runs the tasks of an include for each loop item in sequence, so a failure leaves the later nodes untouched.
    - name: Configure the running nodes of a cluster one at a time
      # Keeps the inventory's order.
      throttle: 1
      any_errors_fatal: true
      block:
        - name: Start updating this node
          ansible.builtin.include_tasks: node.yml
          loop: ["{{ inventory_hostname }}"]
          when: __rabbitmq.takes_turn
          tags: [rabbitmq_configure, rabbitmq_start]

    - name: Reload renewed certificates
      ansible.builtin.import_tasks: certificate.yml
      tags: [rabbitmq_start]

    - name: Create the cluster
      ansible.builtin.import_tasks: cluster.yml
      when:
        - not __rabbitmq.adopted
        # A check cannot tell what nodes that do not run would do.
        - not ansible_check_mode or __rabbitmq.infos | rejectattr('running') | length == 0
      tags: [rabbitmq_cluster]

    # Each export of the definitions starts an Erlang VM, and the preflight has already compared one.
    - name: Configure vhosts, users and queues
      ansible.builtin.import_tasks: definitions.yml
      when: >-
        __site_follows_preflight is not defined or __rabbitmq_compared.changes is not defined
        or (__rabbitmq_compared.changes + __rabbitmq_compared.left) | length > 0 or __rabbitmq.restarted or not __rabbitmq.complete
      tags: [rabbitmq_definitions]

    # A new queue is led by the node that imported it, and a node that has restarted or joined leads no queue.
    - name: Configure the queue leaders
      ansible.builtin.import_tasks: rebalance.yml
      when: __rabbitmq.leaders_affected or 'rabbitmq_rebalance' in ansible_run_tags
      tags: [rabbitmq_start, rabbitmq_cluster, rabbitmq_definitions, rabbitmq_rebalance]

    - name: Remove the marker of the finished join
      ansible.builtin.file:
        path: "{{ __rabbitmq_joined.marker }}"
        state: absent
      when: __rabbitmq_joined.marker | default('') != ''
      tags: [rabbitmq_cluster]

- name: Create the record of the secrets
  celery_platform.stack._secret_history: {roles: [rabbitmq], record: true}
  when: "'rabbitmq' not in __common_secrets.unchanged | default([])"
  tags: [rabbitmq, rabbitmq_definitions]
