---
# Address or name of the host that the clients use; its certificate must hold it. Set per host.
rabbitmq_address: "{{ site_internal_address }}"
# What stands behind the @ in the node's name, and what other nodes call the host. It must never change. Set per host.
rabbitmq_host: "{{ inventory_hostname_short | lower }}"
# The part of the node name before the @, the same on all hosts. Change it only to match an existing node.
rabbitmq_node_name: rabbit
# Fewest hosts to accept: a quorum queue survives the loss of one of three. With 1, a single host is allowed, too.
rabbitmq_minimum_nodes: 3
# Encrypt all connections, also between nodes, and let in only hosts with a certificate: where more than one host is involved.
rabbitmq_tls: "{{ __rabbitmq.for_others }}"
# A name that the certificates of all nodes hold besides their own, for clients that verify just one.
rabbitmq_tls_name: rabbitmq.internal
# Addresses that clients connect to, and the port.
rabbitmq_bind: "{{ ['127.0.0.1'] + ([rabbitmq_address] if rabbitmq_tls or __rabbitmq.for_others else []) }}"
rabbitmq_port: "{{ 5671 if rabbitmq_tls else 5672 }}"
# Ports for the management API and for metrics, both on 127.0.0.1 only, and for metrics over TLS, where a certificate is asked for.
rabbitmq_management_port: 15672
rabbitmq_metrics_port: 15692
rabbitmq_metrics_tls_port: 15691
# What the nodes know each other by (Erlang's cookie). No default: the vault sets it.
# rabbitmq_cookie:
# Applications: each has a vhost of its name, and in it its queues and all that Celery needs beside them.
rabbitmq_applications: "{{ __rabbitmq.applications }}"
# Password of the user administrator. No default: the vault sets it.
# rabbitmq_administrator_password:
# Users besides it and those of celery_app and celery_monitor, or more about these, by name. Each: name, password, and purpose:
# administrator, or for one application (`application`; if unset, the first one, or all) worker, producer or monitoring.
rabbitmq_users: []
# The most that each application's vhost can have, and each user but administrators in all; -1 for no limit.
rabbitmq_vhost_connections: 10000
rabbitmq_vhost_queues: 5000
rabbitmq_user_connections: 5000
rabbitmq_user_channels: 50000
# How long the dead letters of each application are kept, in seconds, and how many: beyond that, the oldest are removed. As in Redis, where
# the application's own settings say it.
rabbitmq_dead_letters_expire: "{{ celery_app_settings.dead_letters_expire | default(7776000) }}"
rabbitmq_dead_letters_max: "{{ celery_app_settings.dead_letters_max | default(10000) }}"
# Keep what workers and producers of earlier releases send to, where RabbitMQ has it: set it to false on the command line, once all of
# them are updated.
rabbitmq_earlier_clients: true
# Share of the memory, and free disk space, below which publishers are held up.
rabbitmq_memory_watermark: 0.4
rabbitmq_disk_free_limit: 1GB
# Seconds after which a message that is not acknowledged is handed out again: longer than any task takes and waits in a worker.
rabbitmq_consumer_timeout: 86400
# The consumer timeout of a managed RabbitMQ, in seconds. It configures nothing: the deploy warns about longer time limits.
rabbitmq_managed_consumer_timeout: 1800
# Seconds without a sign of life after which nodes take each other for lost.
rabbitmq_net_ticktime: 15
rabbitmq_plugins: [rabbitmq_management, rabbitmq_prometheus]
# Any other rabbitmq.conf setting, as name: value; wins over those of the role.
rabbitmq_settings: {}
# Upgrade the package, one node at a time: set it on the command line.
rabbitmq_upgrade: false
# The groups whose hosts connect to it.
rabbitmq_client_groups: [celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
# Where it is, as host:port, for other roles.
rabbitmq_endpoints: "{{ __rabbitmq.endpoints }}"
# Names that certificates of the nodes must hold (roles/pki).
rabbitmq_certificate_names: "{{ [rabbitmq_host, rabbitmq_tls_name] | select if 'rabbitmq' in group_names else [] }}"
# What Prometheus collects (roles/prometheus); see exporters_targets.
rabbitmq_targets:
  - job: rabbitmq
    port: "{{ rabbitmq_metrics_tls_port if rabbitmq_tls else rabbitmq_metrics_port }}"
    hosts: "{{ groups['rabbitmq'] | default([]) }}"
    tls: "{{ rabbitmq_tls }}"
    address: rabbitmq_address
  # By queue: how long it is, who consumes it, and, from each node that has a member of it, how far that one is.
  - job: rabbitmq_detailed
    port: "{{ rabbitmq_metrics_tls_port if rabbitmq_tls else rabbitmq_metrics_port }}"
    hosts: "{{ groups['rabbitmq'] | default([]) }}"
    tls: "{{ rabbitmq_tls }}"
    address: rabbitmq_address
    path: /metrics/detailed
    params: {family: [queue_coarse_metrics, queue_consumer_count, ra_metrics]}
# What the firewall lets in (roles/firewall).
rabbitmq_flows: "{{ __rabbitmq.flows }}"
