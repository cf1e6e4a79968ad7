---
argument_specs:
  main:
    short_description: Collects metrics and evaluates alert rules
    description:
      - Installs Debian's Prometheus on 127.0.0.1, with scrape targets derived from the inventory. Each alert rule has a runbook, and
        alerts are sent to Alertmanager.
    options:
      prometheus_site:
        description: Name of the deployment in the C(site) label of alerts. Defaults to the name of the inventory directory.
        type: str
      prometheus_port:
        description: TCP port of Prometheus. It listens only on 127.0.0.1; users connect through the monitoring proxy.
        type: int
        default: 9090
      prometheus_targets:
        description: Scrape targets for the metrics of Prometheus itself, in the format of C(exporters_targets).
        type: list
        elements: dict
      prometheus_external_url:
        description: URL of Prometheus for links in alerts. Defaults to its URL behind the host's monitoring proxy.
        type: str
      prometheus_scrape_interval:
        description: Seconds between scrapes, 5 to 60.
        type: int
        default: 15
      prometheus_retention_days:
        description: Number of days to keep metrics.
        type: int
        default: 30
      prometheus_retention_size:
        description: Maximum disk space for metrics, as a size such as 10GB or 512Mi. The oldest data is deleted first.
        type: str
        default: 10GB
      prometheus_assets:
        description: Directory of the static files, such as runbooks and dashboards, that Prometheus serves at /prometheus/user/.
        type: path
        default: /usr/local/share/celery-platform/prometheus
      prometheus_runbook_url:
        description: >-
          Base URL of the runbooks. Each alert links to a page with the alert's name and the suffix C(.html). Defaults to the copy of
          docs/runbooks that the monitoring host serves.
        type: str
      prometheus_queue_length:
        description: Number of waiting tasks above which a growing queue triggers an alert.
        type: int
        default: 1000
      prometheus_longest_task:
        description: >-
          Seconds that a task can run while other tasks wait before its queue counts as stalled. Defaults to the time limit of the workers
          that consume the queue.
        type: int
