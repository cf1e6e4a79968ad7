---
probes:
  - name: host
    module: probe_host
    arguments:
      disks: [{path: /var/lib/prometheus/metrics2, needed_mb: 1024}]
      packages: [prometheus]
rules:
  - variable: group monitoring
    that: groups['monitoring'] | length == 1
    found: groups['monitoring']
    file: hosts.yml
    allowed: one host, since two would tell of everything twice
  # Without TLS, metrics are on 127.0.0.1 of each host: Prometheus would look for them on its own.
  - variable: exporters_tls
    that: exporters_tls or site_measured_hosts | reject('in', [inventory_hostname]) | length == 0
    allowed: true, or unset, where other hosts than {{ inventory_hostname }} are measured
  - variable: rabbitmq_tls
    that: rabbitmq_tls or rabbitmq_targets | map(attribute='hosts') | flatten | reject('in', [inventory_hostname]) | length == 0
    allowed: true, or unset, where RabbitMQ on other hosts than {{ inventory_hostname }} is measured (unless rabbitmq_targets is [])
  - variable: prometheus_scrape_interval
    that: 5 <= prometheus_scrape_interval <= 60
    allowed: from 5 to 60 seconds; alerts look back a few minutes
  - variable: prometheus_retention_days
    that: prometheus_retention_days >= 1
    allowed: 1 or more
  - variable: prometheus_retention_size
    that: prometheus_retention_size is match('^[1-9][0-9]*(MB|GB|TB)$')
    allowed: a number and MB, GB or TB
  - variable: prometheus_site
    that: prometheus_site is match('^[A-Za-z0-9_.-]+$')
    allowed: letters, digits, dots, _ and -
  - variable: prometheus_external_url
    that: prometheus_external_url is match('^https?://[^/\\s]+/prometheus/$')
    allowed: https://<host>/prometheus/, as monitoring_proxy passes it on
  - variable: prometheus_runbook_url
    that: prometheus_runbook_url is match('^https?://[^\\s{}]+$')
    allowed: a URL, https://…
  - variable: prometheus_assets
    that: prometheus_assets is match('^/[A-Za-z0-9._/@+-]+$')
    allowed: an absolute path of letters, digits, . _ / @ + and -
  - variable: prometheus_queue_length
    that: prometheus_queue_length >= 0
    allowed: 0 or more
