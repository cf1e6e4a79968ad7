---
# Whether another machine uses it.
__rabbitmq_for_others: "{{ (['rabbitmq'] + rabbitmq_client_groups) | celery_platform.stack.machines(groups) | length > 1 }}"
__rabbitmq_package: rabbitmq-server
__rabbitmq_service: rabbitmq-server.service
__rabbitmq_distribution_port: 25672
# One for each command that runs on a host at a time.
__rabbitmq_command_ports: [35672, 35673, 35674, 35675]
__rabbitmq_disk_needed_mb: 512
__rabbitmq_inetrc: /etc/rabbitmq/inetrc
__rabbitmq_epmd_sandbox: /etc/systemd/system/epmd.service.d/celery-platform.conf
__rabbitmq_nodes_file: /etc/rabbitmq/conf.d/nodes.conf
# Nodes talk over IPv6 where the inventory has an IPv6 address of each. Where it has names, or addresses of both kinds, over IPv4.
__rabbitmq_ipv6: "{{ __rabbitmq_group_addresses | reject('search', ':') | length == 0 }}"
__rabbitmq_is_address: "{{ '.*:' if __rabbitmq_ipv6 else '([0-9]+[.]){3}[0-9]+$' }}"
__rabbitmq_cookie_file: "{{ site_rabbitmq_data }}/.erlang.cookie"
__rabbitmq_drop_in: /etc/systemd/system/rabbitmq-server.service.d/celery-platform.conf
__rabbitmq_epmd_drop_in: /etc/systemd/system/epmd.socket.d/celery-platform.conf
# The only files that an adopted node gets, apart from the drop-in. The module rabbitmq_check knows them too.
__rabbitmq_adopted_settings: /etc/rabbitmq/conf.d/zz-celery-platform.conf
__rabbitmq_adopted_plugins: /etc/rabbitmq/celery-platform.plugins
# What a node must be restarted for. rabbitmq-plugins writes to the list of an adopted node while it runs, which costs one restart.
__rabbitmq_files: "{{ [__rabbitmq_drop_in]
  + ([__rabbitmq_adopted_settings, __rabbitmq_adopted_plugins] if __rabbitmq_adopted else __rabbitmq_own_files) }}"
__rabbitmq_own_files:
  - /etc/rabbitmq/rabbitmq.conf
  - /etc/rabbitmq/rabbitmq-env.conf
  - /etc/rabbitmq/inter_node_tls.config
  - /etc/rabbitmq/enabled_plugins
  - /etc/rabbitmq/no-definitions.json
__rabbitmq_settings_text: "{{ lookup('ansible.builtin.template', role_path | dirname ~ '/rabbitmq/templates/rabbitmq.conf.j2',
  template_vars={'ansible_managed': 'Ansible managed'}) }}"
__rabbitmq_pending_files: "{{ ['/etc/rabbitmq/no-definitions.json']
  + ([pki_ca_file, pki_certificate_file, pki_key_file] if rabbitmq_tls else []) }}"
# The result of rabbitmq_check: from the preflight, or from after the installation of the package.
__rabbitmq_checked: "{{ __rabbitmq_rechecked if __rabbitmq_rechecked.adopted is defined else __common_probe.rabbitmq_check | default({}) }}"
__rabbitmq_problems: "{{ __rabbitmq_checked.problems | default({}) }}"
# Whether someone else set up the node (site_takeover).
__rabbitmq_adopted: "{{ __rabbitmq_checked.adopted | default(false) }}"
# Running nodes of a cluster get their files one at a time. Stopped nodes start together, because each may wait for the others.
__rabbitmq_takes_turn: "{{ __rabbitmq_nodes | length > 1
  and __rabbitmq_repaired.running | default(__common_probe.rabbitmq.running) | default(false) }}"
__rabbitmq_faults: "{{ __rabbitmq_present | map('extract', hostvars) | map(attribute='__common_probe.rabbitmq_check.fault', default='')
  | select }}"
# The members of this node's cluster before the run changed any file. A new TLS setting locks the commands out until the restart.
__rabbitmq_cluster: "{{ __rabbitmq_info.nodes or __rabbitmq_checked.cluster | default([]) or __rabbitmq_nodes }}"
__rabbitmq_ports: "{{ [rabbitmq_port] + ([rabbitmq_management_port] if 'rabbitmq_management' in rabbitmq_plugins else [])
  + ([rabbitmq_metrics_port] + [rabbitmq_metrics_tls_port] * (rabbitmq_tls | int) if 'rabbitmq_prometheus' in rabbitmq_plugins else []) }}"
# What rabbitmq_settings may not set: it has a variable, or the promises stand on it.
__rabbitmq_owned_prefixes:
  [listeners, ssl_options, management, prometheus, default_user, default_pass, definitions, load_definitions, cluster_formation,
   cluster_partition_handling, consumer_timeout, total_memory_available, vm_memory_high_watermark, disk_free_limit, log]
__rabbitmq_owned_settings: "^({{ __rabbitmq_owned_prefixes | join('|') }})([._]|$)"
# What a value in rabbitmq.conf can be.
__rabbitmq_is_value: '^(?![\s''])((?!\$\()[^#\u0100-\U0010ffff])+(?<!\s)$'
__rabbitmq_group_addresses: "{{ 'rabbitmq' | celery_platform.stack.addresses_of_group('rabbitmq_address', groups, hostvars) }}"
# By the inventory, so that a host that is down is known, too.
__rabbitmq_group_hosts: "{{ groups['rabbitmq'] | default([]) | map('extract', hostvars) }}"
__rabbitmq_group_names: "{{ groups['rabbitmq'] | default([]) | map('celery_platform.stack.setting_of', 'rabbitmq_host', hostvars)
  | zip(__rabbitmq_group_hosts | map(attribute='inventory_hostname_short') | map('lower')) | map('select') | map('first') }}"
# Of those that are no such addresses (inetrc.j2), the system must know the names.
__rabbitmq_resolved_names: "{{ __rabbitmq_group_addresses | zip(__rabbitmq_group_names)
  | rejectattr(0, 'match', __rabbitmq_is_address) | map('last') }}"
__rabbitmq_node: "{{ rabbitmq_node_name }}@{{ rabbitmq_host }}"
__rabbitmq_nodes: "{{ __rabbitmq_group_names | map('regex_replace', '^', rabbitmq_node_name ~ '@') }}"
# The nodes that this run or an earlier one has configured (nodes.conf.j2). No other node is ever removed from the cluster.
__rabbitmq_members: "{{ (__rabbitmq_nodes + __rabbitmq_present | map('extract', hostvars)
  | map(attribute='__common_probe.rabbitmq_check.members', default=[]) | flatten) | unique | sort }}"
__rabbitmq_foreign_nodes: "{{ (__rabbitmq_info.nodes or __rabbitmq_checked.cluster | default([])) | reject('in', __rabbitmq_members) }}"
__rabbitmq_application_names: "{{ rabbitmq_applications | map(attribute='name') }}"
__rabbitmq_wrong_names: "{{ __rabbitmq_resolved_names | map('extract', __common_probe.host.wrong_names) | select('defined')
  + __rabbitmq_resolved_names | select('in', __common_probe.host.without_ipv4) | map('regex_replace', '$', ' has no IPv4 address') }}"
# Seconds to wait until no quorum queue needs a node that is to be restarted.
__rabbitmq_patience: 120
# RabbitMQ's series in their order: a node goes from one to the next while the others run (rabbitmq.com/docs/upgrade).
__rabbitmq_all_series: ["3.10", "3.11", "3.12", "3.13", "4.0", "4.1", "4.2"]
# The hosts that answer, and what the preflight saw on them.
__rabbitmq_present: "{{ groups['rabbitmq'] | default([]) | select('in', ansible_play_hosts) }}"
__rabbitmq_info: "{{ __common_probe.rabbitmq }}"
__rabbitmq_infos: "{{ __rabbitmq_present | map('extract', hostvars, ['__common_probe', 'rabbitmq']) }}"
# Whether all nodes are in one cluster, and no others.
__rabbitmq_complete: "{{ __rabbitmq_infos | map(attribute='nodes') | unique == [__rabbitmq_nodes | sort] }}"
# Whether this run has started or restarted a node.
__rabbitmq_restarted: "{{ __rabbitmq_present | map('extract', hostvars) | map(attribute='__rabbitmq_restart.changed', default=false)
  is any }}"
__rabbitmq_leaders_affected: "{{ __rabbitmq_restarted or not __rabbitmq_complete
  or __rabbitmq_defined.changes | default([]) | select('match', '(add|remove) queue ') | length > 0 }}"
# The series of the nodes that run, and the one that this host would run.
__rabbitmq_running_series: "{{ __rabbitmq_infos | selectattr('running') | map(attribute='version')
  | map('regex_search', '^[0-9]+[.][0-9]+') | unique }}"
__rabbitmq_own_series: "{{ (__rabbitmq_info.installed if __rabbitmq_info.installed and not rabbitmq_upgrade | bool
  else __rabbitmq_info.candidate) | regex_search('^[0-9]+[.][0-9]+') | default('', true) }}"
__rabbitmq_allowed_series: "{{ [__rabbitmq_own_series, __rabbitmq_all_series | zip(__rabbitmq_all_series[1:])
  | selectattr(1, 'equalto', __rabbitmq_own_series) | map('first') | first | default('')] }}"
__rabbitmq_refused_series: "{{ __rabbitmq_running_series | reject('in', __rabbitmq_allowed_series) if __rabbitmq_own_series else [] }}"
__rabbitmq_local_address: "{{ rabbitmq_bind | celery_platform.stack.local_address }}"
__rabbitmq_client_flows:
  - name: rabbitmq
    port: "{{ rabbitmq_port }}"
    from: "{{ rabbitmq_client_groups }}"
    to: [rabbitmq]
  - name: rabbitmq metrics
    port: "{{ rabbitmq_metrics_tls_port }}"
    from: [monitoring]
    to: [rabbitmq]
# The port mapper, the nodes, and their commands.
__rabbitmq_node_flows: "{{ ([4369, __rabbitmq_distribution_port] + __rabbitmq_command_ports)
  | celery_platform.stack.entries('port', name='rabbitmq nodes', from=['rabbitmq'], to=['rabbitmq']) }}"
# --- Definitions ---
# What tells users and policies of ours from those of others: a tag, and the begin of a name.
__rabbitmq_mark: celery-platform
# RabbitMQ's tags of users by their purpose; they are for the management API.
__rabbitmq_tags:
  administrator: [administrator]
  monitoring: [monitoring]
  producer: []
  worker: []
# How often a message is delivered before it is a dead letter. Our workers count the runs themselves and give up far sooner;
# this is for messages that they hold, but do not come to run, each time that they are killed.
__rabbitmq_delivery_limit: 100
