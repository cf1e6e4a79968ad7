---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Name of the deployment in the `site` label of alerts. Defaults to the name of the environment.
prometheus_site: "{{ __site_environment.name }}"
# TCP port of Prometheus. It listens only on 127.0.0.1; users connect through the monitoring proxy.
prometheus_port: 9090
# Scrape targets for the metrics of Prometheus itself, in the format of `exporters_targets`.
prometheus_targets:
  - {job: prometheus, port: "{{ prometheus_port }}", hosts: ["{{ inventory_hostname }}"], path: /prometheus/metrics}
# URL of Prometheus for links in alerts. Defaults to its URL behind the host's monitoring proxy.
prometheus_external_url: "{{ __prometheus.proxy_url }}/prometheus/"
# Seconds between scrapes, 5 to 60.
prometheus_scrape_interval: 15
# Number of days to keep metrics, unless they reach `prometheus_retention_size` first.
prometheus_retention_days: 30
# Maximum disk space for metrics, as a size such as 10GB or 512Mi. The oldest data is deleted first.
prometheus_retention_size: 10GB
# Directory of the static files, such as runbooks and dashboards, that Prometheus serves at /prometheus/user/.
prometheus_assets: /usr/local/share/celery-platform/prometheus
# Base URL of the runbooks. Each alert links to a page with the alert's name and the suffix `.html`. Defaults to the copy of docs/runbooks
# that the monitoring host serves.
prometheus_runbook_url: "{{ prometheus_external_url }}user/runbooks"
# Number of waiting tasks above which a growing queue triggers an alert.
prometheus_queue_length: 1000
# Seconds that a task can run while other tasks wait before its queue counts as stalled. Defaults to the time limit of the workers that
# consume the queue.
prometheus_longest_task:
# Seconds that a task can wait in its queue before the queue counts as late (`CeleryQueueLate`). 0 disables the alert.
prometheus_queue_wait: 300
# Thresholds that replace `prometheus_queue_wait` for individual queues.
#   queue: Name of a queue in `celery_app_queues`. Required.
#   seconds: Seconds that a task can wait in this queue. 0 disables the alert for it. Required.
#   application: Application that the queue belongs to. Defaults to every application that has no override of its own for the queue.
prometheus_queue_wait_overrides: []
# Seconds after its due time by which a periodic task must have succeeded (`CeleryPeriodicTaskOverdue`), including its time in the queue and
# its runtime. 0 disables the alert.
prometheus_periodic_grace: 1800
# Grace periods that replace `prometheus_periodic_grace` for individual periodic tasks.
#   entry: Name of the schedule entry, as `celery-platform periodic list` shows it. Required.
#   seconds: Grace period of this entry in seconds. 0 disables the alert for it. Required.
#   application: Application that the entry belongs to. Defaults to every application that has no override of its own for the entry.
prometheus_periodic_grace_overrides: []
# Seconds that a queue can stay paused before `CeleryQueuePausedTooLong` fires. 0 disables the alert.
prometheus_longest_pause: 3600
# Seconds that tasks can stay set aside before `CeleryTasksSetAsideTooLong` fires. 0 disables the alert.
prometheus_longest_set_aside: 86400
