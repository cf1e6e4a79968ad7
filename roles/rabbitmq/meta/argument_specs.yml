---
argument_specs:
  main:
    short_description: Installs and hardens a RabbitMQ cluster
    description:
      - Installs Debian's RabbitMQ on three or more hosts, with TLS for clients and between nodes, quorum queues, dead letters,
        least-privilege users and a systemd sandbox. Vhosts, users, permissions, policies and the objects that Celery needs are generated
        from the inventory.
    options:
      rabbitmq_address:
        description: >-
          Address or DNS name at which clients reach this node. The host's certificate must include it. Defaults to
          C(site_internal_address). Set this per host.
        type: str
      rabbitmq_host:
        description: >-
          The part of the node name after the @, which other nodes use to reach this host. Preflight refuses to change it on an existing
          node. Defaults to the first label of the inventory host name. Set this per host.
        type: str
      rabbitmq_node_name:
        description: The part of the node name before the @, the same on all hosts. Change it only to match an existing node.
        type: str
        default: rabbit
      rabbitmq_minimum_nodes:
        description: >-
          Minimum number of RabbitMQ hosts. A quorum queue needs three nodes to survive the loss of one. Set this to 1 to allow a single
          host.
        type: int
        default: 3
      rabbitmq_tls:
        description: >-
          Whether client and inter-node connections require TLS, with certificates from the pki role. Enabled by default if
          RabbitMQ and its clients span more than one host.
        type: bool
      rabbitmq_tls_client_certificates:
        description: With C(optional), AMQP clients need only TLS and a password. The nodes of a cluster always use mutual TLS.
        type: str
        choices: [required, optional]
        default: required
      rabbitmq_tls_name:
        description: >-
          Additional name in the certificate of every node, for clients that can verify only one name. An empty value adds no name.
        type: str
        default: rabbitmq.internal
      rabbitmq_bind:
        description: Addresses on which RabbitMQ listens for clients. Defaults to 127.0.0.1 and, with TLS, C(rabbitmq_address).
        type: list
        elements: str
      rabbitmq_port:
        description: TCP port for AMQP clients. Defaults to 5671 with TLS, and to 5672 without TLS.
        type: int
      rabbitmq_management_port:
        description: TCP port of the management API, which listens only on 127.0.0.1.
        type: int
        default: 15672
      rabbitmq_metrics_port:
        description: TCP port that serves Prometheus metrics on 127.0.0.1.
        type: int
        default: 15692
      rabbitmq_metrics_tls_port:
        description: TCP port that serves Prometheus metrics to other hosts. It requires mutual TLS.
        type: int
        default: 15691
      rabbitmq_cookie:
        description: >-
          Erlang cookie, the shared secret with which nodes authenticate each other. At least 24 characters. Store it in the vault.
        type: str
        required: true
      rabbitmq_applications:
        description: >-
          Applications that use RabbitMQ. Each gets a vhost of the same name, with its queues and the other objects that Celery needs.
          Defaults to the C(celery_app_name) and C(celery_app_queues) of all hosts.
        type: list
        elements: dict
        options:
          name:
            description: Name of the application and its vhost.
            type: str
            required: true
          queues:
            description: Names of the application's queues.
            type: list
            elements: str
            required: true
      rabbitmq_administrator_password:
        description: >-
          Password of the RabbitMQ user C(administrator), which has all permissions. At least 24 characters. Store it in the vault.
        type: str
      rabbitmq_users:
        description: >-
          Additional RabbitMQ users. To customize a user that is created from C(celery_app_rabbitmq_password) or
          C(celery_monitor_rabbitmq_password), add an entry with that user's name. Users that the role created are deleted when they leave
          the inventory.
        type: list
        elements: dict
        default: []
        options:
          name:
            description: User name.
            type: str
            required: true
          password:
            description: >-
              The user's password, at least 24 characters. For a user that has its own password variable, defaults to that variable.
            type: str
          purpose:
            description: >-
              Purpose of the user, which determines its permissions. An administrator has all permissions, and a worker has those that
              workers and beat need. A producer can only send tasks. A monitoring user can only receive events and inspect workers.
              Defaults to C(worker), unless the user has tags or permissions.
            type: str
            choices: [administrator, worker, producer, monitoring]
          application:
            description: >-
              Application whose vhost the user can access. Defaults to the first entry of C(rabbitmq_applications), or to all applications
              for a monitoring user.
            type: str
          tags:
            description: Tags for the management API, such as C(monitoring). Not together with C(purpose).
            type: list
            elements: str
          vhost:
            description: Vhost in which the following three patterns apply. Defaults to C(/). Not together with C(purpose).
            type: str
          configure_priv:
            description: Regular expression for the queues and exchanges that the user can declare and delete. Defaults to none.
            type: str
          write_priv:
            description: Regular expression for the queues and exchanges that the user can publish to or bind. Defaults to none.
            type: str
          read_priv:
            description: Regular expression for the queues and exchanges that the user can consume or bind from. Defaults to none.
            type: str
          permissions:
            description: Permissions in several vhosts, each with the keys C(vhost), C(configure_priv), C(write_priv) and C(read_priv).
            type: list
            elements: dict
            options:
              vhost: {description: The vhost. Defaults to C(/)., type: str}
              configure_priv: {description: As for the user., type: str}
              write_priv: {description: As for the user., type: str}
              read_priv: {description: As for the user., type: str}
      rabbitmq_vhosts:
        description: Additional vhosts, whose clients declare their own exchanges and queues. The vhost C(/) is created when it is used.
        type: list
        elements: str
        default: []
      rabbitmq_policies:
        description: Policies in the vhosts of C(rabbitmq_vhosts) or in C(/).
        type: list
        elements: dict
        default: []
        options:
          name:
            description: Name of the policy.
            type: str
            required: true
          vhost:
            description: Vhost of the policy.
            type: str
            default: /
          pattern:
            description: Regular expression for the names of the queues or exchanges.
            type: str
            required: true
          definition:
            description: The policy's keys and values, such as C(max-length).
            type: dict
          tags:
            description: The same as C(definition), under its name in community.rabbitmq.
            type: dict
          apply_to:
            description: Kind of objects that the policy applies to. The last three need RabbitMQ 3.12.
            type: str
            choices: [all, exchanges, queues, classic_queues, quorum_queues, streams]
            default: all
          priority:
            description: Of several matching policies, only the one with the highest priority applies.
            type: int
            default: 0
      rabbitmq_dead_letters_expire:
        description: >-
          Seconds to keep each application's dead letters. Defaults to C(dead_letters_expire) in C(celery_app_settings), or else 90 days.
        type: int
      rabbitmq_dead_letters_max:
        description: >-
          The C(max-length) of each application's dead letter queues. By default there is none. RabbitMQ drops the oldest without a log
          line, so prefer C(dead_letters_max) in C(celery_app_settings).
        type: int
      rabbitmq_vhost_connections:
        description: Maximum number of connections to an application's vhost across all nodes, or -1 for no limit.
        type: int
        default: 10000
      rabbitmq_vhost_queues:
        description: Maximum number of queues in an application's vhost, including event, control and reply queues, or -1 for no limit.
        type: int
        default: 5000
      rabbitmq_user_connections:
        description: Maximum number of connections per user across all nodes, or -1 for no limit. Administrators are exempt.
        type: int
        default: 5000
      rabbitmq_user_channels:
        description: Maximum number of channels per user across all connections, or -1 for no limit. Administrators are exempt.
        type: int
        default: 50000
      rabbitmq_memory_watermark:
        description: Fraction of the host's memory above which RabbitMQ blocks publishers.
        type: float
        default: 0.4
      rabbitmq_disk_free_limit:
        description: Free disk space below which RabbitMQ blocks publishers, as a size such as 1GB or 512Mi.
        type: str
        default: 1GB
      rabbitmq_consumer_timeout:
        description: >-
          Seconds until RabbitMQ redelivers an unacknowledged message. Must exceed the longest time that a task waits in a worker and
          runs.
        type: int
        default: 86400
      rabbitmq_managed_consumer_timeout:
        description: >-
          The consumer timeout of a managed RabbitMQ in seconds, which clients cannot read. The deploy warns about longer time limits.
          Setting it does not change the server.
        type: int
        default: 1800
      rabbitmq_net_ticktime:
        description: Seconds without a response before a node considers another node down.
        type: int
        default: 15
      rabbitmq_plugins:
        description: Complete list of the plugins to enable.
        type: list
        elements: str
        default: [rabbitmq_management, rabbitmq_prometheus]
      rabbitmq_settings:
        description: Additional rabbitmq.conf settings, as a mapping of names to values. They override the role's settings.
        type: dict
        default: {}
      rabbitmq_upgrade:
        description: Whether to upgrade the RabbitMQ package, one node at a time. Set this on the command line.
        type: bool
        default: false
      rabbitmq_client_groups:
        description: Inventory groups whose hosts connect to RabbitMQ.
        type: list
        elements: str
        default: [celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
      rabbitmq_endpoints:
        description: Addresses of the RabbitMQ nodes as host:port, for use by other roles. Computed from the inventory.
        type: list
        elements: str
      rabbitmq_certificate_names:
        description: Names that the pki role must include in the certificates of the nodes. Computed from the inventory.
        type: list
        elements: str
      rabbitmq_targets:
        description: Prometheus scrape targets for RabbitMQ, in the format of C(exporters_targets).
        type: list
        elements: dict
      rabbitmq_flows:
        description: >-
          Inbound connections that the firewall allows, in the format of C(firewall_flows). By default, the nodes and their clients can
          connect.
        type: list
        elements: dict
