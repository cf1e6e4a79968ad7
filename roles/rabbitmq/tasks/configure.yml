---
# The package has created the account. Not SupplementaryGroups in the unit: RabbitMQ's commands need the host's key, too.
- name: Configure RabbitMQ's access to the host's key
  ansible.builtin.user:
    name: rabbitmq
    create_home: false
    groups: ["{{ pki_group }}"]
    append: true
  when:
    - rabbitmq_tls and 'rabbitmq' not in __fresh_probe.groups[pki_group] | default([])
    - not ansible_check_mode or __rabbitmq.package not in __probe.missing_packages

- name: Configure an existing RabbitMQ with drop-in files
  celery_platform.stack.config_files:
    transaction: rabbitmq
    files:
      # First, because this file marks the node as adopted.
      - path: "{{ __rabbitmq.adopted_settings }}"
        template: adopted.conf.j2
        group: rabbitmq
        mode: "0640"
        secret: "{{ rabbitmq_settings | select('search', 'password') | length > 0 }}"
      - path: "{{ __rabbitmq.adopted_plugins }}"
        content: "[{{ __rabbitmq.checked.additions.plugins | join(',') }}].\n"
        owner: rabbitmq
        group: rabbitmq
      - {path: "{{ __rabbitmq.drop_in }}", template: override.conf.j2}
  when: __rabbitmq.adopted

- name: Configure RabbitMQ
  celery_platform.stack.config_files:
    # A new node has no working configuration to return to: the package's would listen on all addresses.
    transaction: "{{ 'rabbitmq' if __rabbitmq.checked.configured else omit }}"
    files:
      # Erlang's port mapper, which tells nodes each other's port, listens only where nodes ask.
      - {path: "{{ __rabbitmq_epmd_drop_in }}", template: epmd.conf.j2, when: "{{ not __rabbitmq.checked.shared_epmd }}"}
      - {path: "{{ __rabbitmq_epmd_sandbox }}", template: epmd-service.conf.j2, when: "{{ not __rabbitmq.checked.shared_epmd }}"}
      # Before the files below, so that the run after an interrupted one knows who wrote them.
      - {path: "{{ __rabbitmq.drop_in }}", template: override.conf.j2}
      - {path: "{{ __rabbitmq.data }}", state: directory, owner: rabbitmq, group: rabbitmq}
      # Before RabbitMQ starts, which would make another one: a node that runs with it can neither be stopped nor join.
      - path: "{{ __rabbitmq.cookie_file }}"
        content: "{{ rabbitmq_cookie }}"
        owner: rabbitmq
        group: rabbitmq
        mode: "0400"
        secret: true
      # rabbitmq_settings may hold the password of another service, such as a directory.
      - path: /etc/rabbitmq/rabbitmq.conf
        template: rabbitmq.conf.j2
        group: rabbitmq
        mode: "0640"
        secret: "{{ rabbitmq_settings | select('search', 'password') | length > 0 }}"
      - {path: /etc/rabbitmq/rabbitmq-env.conf, template: rabbitmq-env.conf.j2}
      - {path: /etc/rabbitmq/inter_node_tls.config, template: inter_node_tls.config.j2}
      # As the package leaves it with each upgrade.
      - {path: /etc/rabbitmq/enabled_plugins, template: enabled_plugins.j2, owner: rabbitmq, group: rabbitmq}
      - {path: /etc/rabbitmq/no-definitions.json, template: no-definitions.json.j2}
      - {path: /etc/rabbitmq/forwarding-watchdog.erl, template: forwarding-watchdog.erl.j2, program: true}
      - {path: /etc/rabbitmq/disk-guard.erl, template: disk-guard.erl.j2, program: true}
      - {path: /etc/rabbitmq/check_free_space.py, source: check_free_space.py}
      # What the nodes know of each other; they need no restart for it.
      - {path: "{{ __rabbitmq_inetrc }}", template: inetrc.j2}
      - {path: "{{ __rabbitmq_nodes_file }}", template: nodes.conf.j2}
  when: not __rabbitmq.adopted
