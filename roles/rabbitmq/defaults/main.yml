---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Address or DNS name at which clients reach this node. The host's certificate must include it. Defaults to `site_internal_address`. Set
# this per host.
rabbitmq_address: "{{ site_internal_address }}"
# The part of the node name after the @, which other nodes use to reach this host. Preflight refuses to change it on an existing node.
# Defaults to the first label of the inventory host name. Set this per host.
rabbitmq_host: "{{ inventory_hostname_short | lower }}"
# The part of the node name before the @, the same on all hosts. Change it only to match an existing node.
rabbitmq_node_name: rabbit
# Minimum number of RabbitMQ hosts. A quorum queue needs three nodes to survive the loss of one. Set this to 1 to allow a single host.
rabbitmq_minimum_nodes: 3
# Whether client and inter-node connections require TLS, with certificates from the pki role. Enabled by default if RabbitMQ and its clients
# span more than one host.
rabbitmq_tls: "{{ __rabbitmq.for_others }}"
# Additional name in the certificate of every node, for clients that can verify only one name. An empty value adds no name.
rabbitmq_tls_name: rabbitmq.internal
# With `optional`, AMQP clients need only TLS and a password. The nodes of a cluster always use mutual TLS. Choices: required, optional.
rabbitmq_tls_client_certificates: required
# Addresses on which RabbitMQ listens for clients. Defaults to 127.0.0.1 and, with TLS, `rabbitmq_address`.
rabbitmq_bind: "{{ ['127.0.0.1'] + ([rabbitmq_address] if rabbitmq_tls or __rabbitmq.for_others else []) }}"
# TCP port for AMQP clients. Defaults to 5671 with TLS, and to 5672 without TLS.
rabbitmq_port: "{{ 5671 if rabbitmq_tls else 5672 }}"
# TCP port of the management API, which listens only on 127.0.0.1.
rabbitmq_management_port: 15672
# TCP port that serves Prometheus metrics on 127.0.0.1.
rabbitmq_metrics_port: 15692
# TCP port that serves Prometheus metrics to other hosts. It requires mutual TLS.
rabbitmq_metrics_tls_port: 15691
# Erlang cookie, the shared secret with which nodes authenticate each other. At least 24 characters. Store it in the vault. Required.
# rabbitmq_cookie:
# Applications that use RabbitMQ. Each gets a vhost of the same name, with its queues and the other objects that Celery needs. Defaults to
# the `celery_app_name` and `celery_app_queues` of all hosts.
#   name: Name of the application and its vhost. Required.
#   queues: Names of the application's queues. Required.
rabbitmq_applications: "{{ __rabbitmq.applications }}"
# Password of the RabbitMQ user `administrator`, which has all permissions. At least 24 characters. Store it in the vault.
# rabbitmq_administrator_password:
# Additional RabbitMQ users. To customize a user that is created from `celery_app_rabbitmq_password` or `celery_monitor_rabbitmq_password`,
# add an entry with that user's name. Users that the role created are deleted when they leave the inventory.
#   name: User name. Required.
#   password: The user's password, at least 24 characters. For a user that has its own password variable, defaults to that variable.
#   purpose: Purpose of the user, which determines its permissions. An administrator has all permissions, and a worker has those that
#     workers and beat need. A producer can only send tasks. A monitoring user can only receive events and inspect workers. Defaults to
#     `worker`, unless the user has tags or permissions. Choices: administrator, worker, producer, monitoring.
#   application: Application whose vhost the user can access. Defaults to the first entry of `rabbitmq_applications`, or to all applications
#     for a monitoring user.
#   tags: Tags for the management API, such as `monitoring`. Not together with `purpose`.
#   vhost: Vhost in which the following three patterns apply. Defaults to `/`. Not together with `purpose`.
#   configure_priv: Regular expression for the queues and exchanges that the user can declare and delete. Defaults to none.
#   write_priv: Regular expression for the queues and exchanges that the user can publish to or bind. Defaults to none.
#   read_priv: Regular expression for the queues and exchanges that the user can consume or bind from. Defaults to none.
#   permissions: Permissions in several vhosts, each with the keys `vhost`, `configure_priv`, `write_priv` and `read_priv`.
rabbitmq_users: []
# Additional vhosts, whose clients declare their own exchanges and queues. The vhost `/` is created when it is used.
rabbitmq_vhosts: []
# Policies in the vhosts of `rabbitmq_vhosts` or in `/`.
#   name: Name of the policy. Required.
#   vhost: Vhost of the policy.
#   pattern: Regular expression for the names of the queues or exchanges. Required.
#   definition: The policy's keys and values, such as `max-length`.
#   tags: The same as `definition`, under its name in community.rabbitmq.
#   apply_to: Kind of objects that the policy applies to. The last three need RabbitMQ 3.12. Choices: all, exchanges, queues,
#     classic_queues, quorum_queues, streams.
#   priority: Of several matching policies, only the one with the highest priority applies.
rabbitmq_policies: []
# Maximum number of connections to an application's vhost across all nodes, or -1 for no limit.
rabbitmq_vhost_connections: 10000
# Maximum number of queues in an application's vhost, including event, control and reply queues, or -1 for no limit.
rabbitmq_vhost_queues: 5000
# Maximum number of connections per user across all nodes, or -1 for no limit. Administrators are exempt.
rabbitmq_user_connections: 5000
# Maximum number of channels per user across all connections, or -1 for no limit. Administrators are exempt.
rabbitmq_user_channels: 50000
# Seconds to keep each application's dead letters. Defaults to `dead_letters_expire` in `celery_app_settings`, or else 90 days.
rabbitmq_dead_letters_expire: "{{ celery_app_settings.dead_letters_expire | default(7776000) }}"
# The `max-length` of each application's dead letter queues. By default there is none. RabbitMQ drops the oldest without a log line, so
# prefer `dead_letters_max` in `celery_app_settings`.
rabbitmq_dead_letters_max:
# Fraction of the host's memory above which RabbitMQ blocks publishers.
rabbitmq_memory_watermark: 0.4
# Free disk space below which RabbitMQ blocks publishers, as a size such as 1GB or 512Mi.
rabbitmq_disk_free_limit: 1GB
# Seconds until RabbitMQ redelivers an unacknowledged message. Must exceed the longest time that a task waits in a worker and runs.
rabbitmq_consumer_timeout: 86400
# The consumer timeout of a managed RabbitMQ in seconds, which clients cannot read. The deploy warns about longer time limits. Setting it
# does not change the server.
rabbitmq_managed_consumer_timeout: 1800
# Seconds without a response before a node considers another node down.
rabbitmq_net_ticktime: 15
# Complete list of the plugins to enable.
rabbitmq_plugins: [rabbitmq_management, rabbitmq_prometheus]
# Additional rabbitmq.conf settings, as a mapping of names to values. They override the role's settings.
rabbitmq_settings: {}
# Whether to upgrade the RabbitMQ package, one node at a time. Set this on the command line.
rabbitmq_upgrade: false
# Inventory groups whose hosts connect to RabbitMQ.
rabbitmq_client_groups: [celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
# Addresses of the RabbitMQ nodes as host:port, for use by other roles. Computed from the inventory.
rabbitmq_endpoints: "{{ __rabbitmq.endpoints }}"
# Names that the pki role must include in the certificates of the nodes. Computed from the inventory.
rabbitmq_certificate_names: "{{ [rabbitmq_host, rabbitmq_tls_name] | select if 'rabbitmq' in group_names else [] }}"
# Prometheus scrape targets for RabbitMQ, in the format of `exporters_targets`.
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
# Inbound connections that the firewall allows, in the format of `firewall_flows`. By default, the nodes and their clients can connect.
rabbitmq_flows: "{{ __rabbitmq.flows }}"
