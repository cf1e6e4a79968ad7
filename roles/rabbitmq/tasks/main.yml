---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: rabbitmq}
  tags: [rabbitmq, rabbitmq_preflight, rabbitmq_install]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: rabbitmq}
  tags: [rabbitmq, rabbitmq_configure, rabbitmq_start, rabbitmq_cluster, rabbitmq_definitions]

- name: Show the files that a new RabbitMQ would get
  ansible.builtin.include_tasks:
    file: configure.yml
    apply:
      tags: [always]
  when: ansible_check_mode and not __rabbitmq.was_installed
  tags: [rabbitmq, rabbitmq_configure]

# In check mode, a new host stops here: these tasks need the package's account and directories.
- name: Configure and run RabbitMQ
  when: not ansible_check_mode or __rabbitmq.was_installed
  tags: [rabbitmq]
  block:
    # Each of these tasks has its own tags.
    - name: Check the new configuration and repair faulty nodes
      ansible.builtin.import_tasks: prepare.yml

    - name: Configure and start a single or stopped node
      ansible.builtin.include_tasks: node.yml
      when: not __rabbitmq.takes_turn
      tags: [rabbitmq_configure, rabbitmq_start]

    # Ansible runs the tasks of an include for each loop item in sequence, so a failure leaves the later nodes untouched.
    - name: Configure and restart the running nodes of a cluster one at a time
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
        # Check mode cannot predict the membership of a stopped node.
        - not ansible_check_mode or __rabbitmq.infos | rejectattr('running') | length == 0
      tags: [rabbitmq_cluster]

    - name: Configure vhosts, users and queues
      ansible.builtin.import_tasks: definitions.yml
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
  ansible.builtin.import_tasks: ../../common/tasks/record_secrets.yml
  vars: {__common_role: rabbitmq}
  tags: [rabbitmq, rabbitmq_definitions]
