---
# TCP port, on 127.0.0.1 only: people come through monitoring_proxy.
alertmanager_port: 9093
# TCP port of the relay to receivers other than Slack, on 127.0.0.1.
alertmanager_relay_port: 29093
# What Prometheus collects (roles/prometheus); see exporters_targets.
alertmanager_targets:
  - {job: alertmanager, port: "{{ alertmanager_port }}", hosts: ["{{ inventory_hostname }}"], path: /alertmanager/metrics}
# Where people find it, for links in messages.
alertmanager_external_url: "{{ prometheus_external_url | regex_replace('prometheus/$', 'alertmanager/') }}"
# URL that receives all alerts (docs/how-to/alerts.md). A secret. Without any receiver, preflight warns that alerts are only shown.
alertmanager_webhook: ""
# Further ways to tell people, as Alertmanager has them in a receiver (email_configs, pagerduty_configs, webhook_configs, …), and
# settings that these share (`global`: smtp_smarthost, …). May hold secrets: the file is read by Alertmanager alone.
# https://prometheus.io/docs/alerting/latest/configuration/#receiver
alertmanager_receivers: {}
alertmanager_global: {}
# URL of a dead man's switch, to which is posted every minute, as long as alerts work. A secret; empty for none.
alertmanager_watchdog_url: ""
# Hours after which an alert that is still there is told again: one that pages, and one that does not.
alertmanager_repeat_page: 2
alertmanager_repeat_ticket: 24
