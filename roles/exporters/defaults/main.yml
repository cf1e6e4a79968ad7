---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Inventory groups whose hosts get exporters. Applies only if the `monitoring` group has a host.
exporters_groups: [redis, redis_sentinel, rabbitmq, celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
# Whether the exporters require mutual TLS, with certificates from the pki role. Without TLS, they listen only on 127.0.0.1. Enabled by
# default if more than one host is monitored.
exporters_tls: "{{ __site.measured_hosts | length > 1 }}"
# Address or DNS name at which Prometheus reaches the host. The host's certificate must include it. Defaults to `site_internal_address`. Set
# this per host.
exporters_address: "{{ site_internal_address }}"
# Address that the exporters listen on. Defaults to `exporters_address` with TLS, and to 127.0.0.1 without TLS.
exporters_bind: "{{ exporters_address if exporters_tls else '127.0.0.1' }}"
# TCP port of the node exporter, which reports host metrics.
exporters_node_port: 9100
# TCP port of the Redis exporter.
exporters_redis_port: 9121
# TCP port of the Sentinel exporter.
exporters_sentinel_port: 9122
# TCP port of the exporter for the Redis cache (see `redis_cache_maxmemory`).
exporters_redis_cache_port: 9123
# TCP port of the Celery exporter, which listens on 127.0.0.1 on the monitoring hosts. Further applications use the following ports.
exporters_celery_port: 9808
# TCP port of the blackbox exporter, which checks certificates and listens on 127.0.0.1 on the monitoring hosts.
exporters_blackbox_port: 9115
# Names that the pki role must include in the host's certificate. Defaults to `exporters_address`.
exporters_certificate_names: ["{{ exporters_address }}"]
# Prometheus scrape targets for the exporters. A target without `tls` is scraped at 127.0.0.1 on the monitoring host.
#   job: Job name for the `job` label of each metric. Required.
#   port: TCP port to scrape. Required.
#   hosts: Inventory hosts to scrape. The host name becomes the `instance` label. Required.
#   tls: Whether the target requires mutual TLS.
#   address: With `tls`, the variable that holds each host's address. The fallback is `site_internal_address`.
#   path: URL path to scrape.
#   params: URL query parameters for the scrape request.
#   applications: Applications to scrape, on consecutive ports starting at `port`. With several applications, each metric gets an
#     `application` label.
exporters_targets: "{{ __exporters.targets }}"
# Inbound connections that the firewall allows, in the format of `firewall_flows`. By default, the monitoring hosts can connect.
exporters_flows: "{{ __exporters.flows }}"
