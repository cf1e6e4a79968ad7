---
# The groups whose hosts are measured, where the site has a host that collects (group monitoring).
exporters_groups: [redis, redis_sentinel, rabbitmq, celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
# Encrypt, and let in only hosts with a certificate: where more than one host is measured. Without, all is on 127.0.0.1.
exporters_tls: "{{ __site.measured_hosts | length > 1 }}"
# Address or name by which Prometheus reaches the host; its certificate must hold it. Set per host.
exporters_address: "{{ site_internal_address }}"
# Address that the exporters listen on.
exporters_bind: "{{ exporters_address if exporters_tls else '127.0.0.1' }}"
# Ports: of the host itself, of Redis, of Sentinel, and of the Redis that is a cache.
exporters_node_port: 9100
exporters_redis_port: 9121
exporters_sentinel_port: 9122
exporters_redis_cache_port: 9123
# Ports on 127.0.0.1 of the hosts that collect: of Celery, where further applications have the next ones, and of probes for certificates.
exporters_celery_port: 9808
exporters_blackbox_port: 9115
# Names that certificates must hold (roles/pki).
exporters_certificate_names: ["{{ exporters_address }}"]
# What Prometheus collects (roles/prometheus). Each: job, port and hosts; over TLS also the variable that says where a host is. Without
# TLS, it is on the host that collects. Optionally path and params of the URL, and applications: each has the next port.
exporters_targets: "{{ __exporters.targets }}"
# What the firewall lets in (roles/firewall).
exporters_flows: "{{ __exporters.flows }}"
