---
argument_specs:
  main:
    short_description: Exports metrics for hosts, Redis, Sentinel, Celery and certificates
    description:
      - Runs the Celery exporter and Debian's Prometheus exporters as sandboxed services. Each host gets the exporters for its own
        services; RabbitMQ has built-in metrics. Connections between hosts require mutual TLS.
    options:
      exporters_groups:
        description: Inventory groups whose hosts get exporters. Applies only if the C(monitoring) group has a host.
        type: list
        elements: str
        default: [redis, redis_sentinel, rabbitmq, celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
      exporters_tls:
        description: >-
          Whether the exporters require mutual TLS, with certificates from the pki role. Without TLS, they listen only on 127.0.0.1.
          Enabled by default if more than one host is monitored.
        type: bool
      exporters_address:
        description: >-
          Address or DNS name at which Prometheus reaches the host. The host's certificate must include it. Defaults to
          C(site_internal_address). Set this per host.
        type: str
      exporters_bind:
        description: Address that the exporters listen on. Defaults to C(exporters_address) with TLS, and to 127.0.0.1 without TLS.
        type: str
      exporters_node_port:
        description: TCP port of the node exporter, which reports host metrics.
        type: int
        default: 9100
      exporters_redis_port:
        description: TCP port of the Redis exporter.
        type: int
        default: 9121
      exporters_sentinel_port:
        description: TCP port of the Sentinel exporter.
        type: int
        default: 9122
      exporters_redis_cache_port:
        description: TCP port of the exporter for the Redis cache (see C(redis_cache_maxmemory)).
        type: int
        default: 9123
      exporters_celery_port:
        description: >-
          TCP port of the Celery exporter, which listens on 127.0.0.1 on the monitoring hosts. Further applications use the following ports.
        type: int
        default: 9808
      exporters_blackbox_port:
        description: TCP port of the blackbox exporter, which checks certificates and listens on 127.0.0.1 on the monitoring hosts.
        type: int
        default: 9115
      exporters_certificate_names:
        description: Names that the pki role must include in the host's certificate. Defaults to C(exporters_address).
        type: list
        elements: str
      exporters_targets:
        description: Prometheus scrape targets for the exporters. A target without C(tls) is scraped at 127.0.0.1 on the monitoring host.
        type: list
        elements: dict
        options:
          job: {description: Job name for the C(job) label of each metric., type: str, required: true}
          port: {description: TCP port to scrape., type: int, required: true}
          hosts:
            description: Inventory hosts to scrape. The host name becomes the C(instance) label.
            type: list
            elements: str
            required: true
          tls: {description: Whether the target requires mutual TLS., type: bool, default: false}
          address:
            description: With C(tls), the variable that holds each host's address. The fallback is C(site_internal_address).
            type: str
          path: {description: URL path to scrape., type: str, default: /metrics}
          params: {description: URL query parameters for the scrape request., type: dict}
          applications:
            description: >-
              Applications to scrape, on consecutive ports starting at C(port). With several applications, each metric gets an
              C(application) label.
            type: list
            elements: str
      exporters_flows:
        description: >-
          Inbound connections that the firewall allows, in the format of C(firewall_flows). By default, the monitoring hosts can connect.
        type: list
        elements: dict
