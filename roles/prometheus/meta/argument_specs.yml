---
argument_specs:
  main:
    short_description: Collects metrics and evaluates alert rules
    description:
      - Installs Debian's Prometheus on 127.0.0.1, with scrape targets derived from the inventory. Each alert rule has a runbook, and
        alerts are sent to Alertmanager.
    options:
      prometheus_site:
        description: Name of the deployment in the C(site) label of alerts. Defaults to the name of the environment.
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
        description: Number of days to keep metrics, unless they reach C(prometheus_retention_size) first.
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
      prometheus_queue_wait:
        description: Seconds that a task can wait in its queue before the queue counts as late (C(CeleryQueueLate)). 0 disables the alert.
        type: int
        default: 300
      prometheus_queue_wait_overrides:
        description: Thresholds that replace C(prometheus_queue_wait) for individual queues.
        type: list
        elements: dict
        default: []
        options:
          queue:
            description: Name of a queue in C(celery_app_queues).
            type: str
            required: true
          seconds:
            description: Seconds that a task can wait in this queue. 0 disables the alert for it.
            type: int
            required: true
          application:
            description: Application that the queue belongs to. Defaults to every application that has no override of its own for the queue.
            type: str
      prometheus_periodic_grace:
        description: >-
          Seconds after its due time by which a periodic task must have succeeded (C(CeleryPeriodicTaskOverdue)), including its time in the
          queue and its runtime. 0 disables the alert.
        type: int
        default: 1800
      prometheus_periodic_grace_overrides:
        description: Grace periods that replace C(prometheus_periodic_grace) for individual periodic tasks.
        type: list
        elements: dict
        default: []
        options:
          entry:
            description: Name of the schedule entry, as C(celery-platform periodic list) shows it.
            type: str
            required: true
          seconds:
            description: Grace period of this entry in seconds. 0 disables the alert for it.
            type: int
            required: true
          application:
            description: Application that the entry belongs to. Defaults to every application that has no override of its own for the entry.
            type: str
      prometheus_longest_pause:
        description: Seconds that a queue can stay paused before C(CeleryQueuePausedTooLong) fires. 0 disables the alert.
        type: int
        default: 3600
      prometheus_longest_set_aside:
        description: Seconds that tasks can stay set aside before C(CeleryTasksSetAsideTooLong) fires. 0 disables the alert.
        type: int
        default: 86400
