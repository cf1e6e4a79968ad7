---
argument_specs:
  main:
    short_description: Installs and hardens a RabbitMQ cluster
    description:
      - Debian's RabbitMQ on three hosts or more, encrypted between clients and nodes and among nodes, with quorum queues, dead letters,
        users with least privilege and a systemd sandbox. Vhosts, users, permissions, policies and all that Celery needs are defined
        by the inventory.
    options:
      rabbitmq_address:
        description: >-
          Address or name of the host that the clients use; its certificate must hold it. C(ansible_host), or the host's
          name in the inventory, if unset.
        type: str
      rabbitmq_host:
        description: >-
          What stands behind the @ in the node's name, and what other nodes call the host. The preflight refuses a change. The first
          part of the host's name in the inventory if unset.
        type: str
      rabbitmq_node_name:
        description: The part of the node name before the @, the same on all hosts. Change it only to match an existing node.
        type: str
        default: rabbit
      rabbitmq_minimum_nodes:
        description: "Fewest hosts to accept: a quorum queue survives the loss of one of three. With 1, a single host is allowed, too."
        type: int
        default: 3
      rabbitmq_tls:
        description: >-
          Encrypt all connections, also between nodes, and let in only hosts with a certificate (role pki). Where more
          than one host is involved if unset.
        type: bool
      rabbitmq_tls_name:
        description: A name that the certificates of all nodes hold besides their own, for clients that verify just one. Empty for none.
        type: str
        default: rabbitmq.internal
      rabbitmq_bind:
        description: Addresses that clients connect to. 127.0.0.1 and, with TLS, rabbitmq_address if unset.
        type: list
        elements: str
      rabbitmq_port:
        description: TCP port for clients. 5671 with TLS, 5672 without, if unset.
        type: int
      rabbitmq_management_port:
        description: TCP port of the management API, on 127.0.0.1 only.
        type: int
        default: 15672
      rabbitmq_metrics_port:
        description: TCP port of the metrics for Prometheus, on 127.0.0.1 only.
        type: int
        default: 15692
      rabbitmq_metrics_tls_port:
        description: TCP port of the metrics for Prometheus on other hosts, over TLS and only with a certificate.
        type: int
        default: 15691
      rabbitmq_cookie:
        description: What the nodes know each other by (Erlang's cookie). At least 24 characters.
        type: str
        required: true
      rabbitmq_applications:
        description: >-
          Applications. Each has a vhost of its name, and in it its queues and all that Celery needs beside them. If unset, those of
          celery_app_name with their celery_app_queues, of all hosts.
        type: list
        elements: dict
        options:
          name:
            description: Name of the application and of its vhost.
            type: str
            required: true
          queues:
            description: Names of its queues.
            type: list
            elements: str
            required: true
      rabbitmq_administrator_password:
        description: Password of the user C(administrator), who may do everything, at least 24 characters.
        type: str
      rabbitmq_users:
        description: >-
          Users besides administrator and those of celery_app_rabbitmq_password and celery_monitor_rabbitmq_password, or more about
          these, by their names. Those that an earlier run made and that are no longer named are removed.
        type: list
        elements: dict
        default: []
        options:
          name:
            description: Name of the user.
            type: str
            required: true
          password:
            description: Its password, at least 24 characters. For one of those above, its variable.
            type: str
          purpose:
            description: >-
              What it is for, and so what it may do: all; what workers and beat need; only send tasks; only follow events and
              ask workers.
            type: str
            choices: [administrator, worker, producer, monitoring]
            default: worker
          application:
            description: The application whose vhost it may use. If unset, the first of rabbitmq_applications; for monitoring, all.
            type: str
      rabbitmq_dead_letters_expire:
        description: >-
          How long the dead letters of each application are kept, in seconds. If unset, as C(dead_letters_expire) in celery_app_settings
          says, or 90 days.
        type: int
      rabbitmq_dead_letters_max:
        description: >-
          How many of them are kept; beyond that, the oldest are removed. If unset, as C(dead_letters_max) in celery_app_settings says, or
          10000.
        type: int
      rabbitmq_vhost_connections:
        description: The most connections to the vhost of an application, on all nodes; -1 for no limit.
        type: int
        default: 10000
      rabbitmq_vhost_queues:
        description: The most queues in the vhost of an application, those of events, commands and replies included; -1 for no limit.
        type: int
        default: 5000
      rabbitmq_user_connections:
        description: The most connections of a user who is no administrator, on all nodes; -1 for no limit.
        type: int
        default: 5000
      rabbitmq_user_channels:
        description: The most channels in these.
        type: int
        default: 50000
      rabbitmq_earlier_clients:
        description: >-
          Keep the exchanges that workers and producers of earlier releases send to, where RabbitMQ has them, and the rights for that. To
          be set to false on the command line, once all of them are updated.
        type: bool
        default: true
      rabbitmq_memory_watermark:
        description: Share of the memory above which publishers are held up.
        type: float
        default: 0.4
      rabbitmq_disk_free_limit:
        description: Free disk space below which publishers are held up, as rabbitmq.conf writes sizes.
        type: str
        default: 1GB
      rabbitmq_consumer_timeout:
        description: >-
          Seconds after which a message that is not acknowledged is handed out again: longer than any task takes and waits in a
          worker.
        type: int
        default: 86400
      rabbitmq_net_ticktime:
        description: Seconds without a sign of life after which nodes take each other for lost.
        type: int
        default: 15
      rabbitmq_plugins:
        description: Plugins, all of them.
        type: list
        elements: str
        default: [rabbitmq_management, rabbitmq_prometheus]
      rabbitmq_settings:
        description: Any other rabbitmq.conf setting, as name and value; wins over those of the role.
        type: dict
        default: {}
      rabbitmq_upgrade:
        description: Upgrade the package, one node at a time. To be set on the command line.
        type: bool
        default: false
      rabbitmq_client_groups:
        description: The groups whose hosts connect to it.
        type: list
        elements: str
        default: [celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
      rabbitmq_endpoints:
        description: Where it is, as host:port, for other roles. Computed from the inventory.
        type: list
        elements: str
      rabbitmq_certificate_names:
        description: Names that certificates of the nodes must hold, for the role pki. Computed from the inventory.
        type: list
        elements: str
      rabbitmq_targets:
        description: What Prometheus collects of RabbitMQ; see C(exporters_targets) of the role exporters.
        type: list
        elements: dict
      rabbitmq_flows:
        description: What the firewall lets in; see C(firewall_flows) of the role firewall. The nodes and their clients if unset.
        type: list
        elements: dict
