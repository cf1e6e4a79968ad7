---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# TCP port of Alertmanager. It listens only on 127.0.0.1; users connect through the monitoring proxy.
alertmanager_port: 9093
# TCP port on 127.0.0.1 of the relay, which formats Alertmanager's messages for `alertmanager_webhook`.
alertmanager_relay_port: 29093
# Prometheus scrape targets for Alertmanager, in the format of `exporters_targets`.
alertmanager_targets:
  - {job: alertmanager, port: "{{ alertmanager_port }}", hosts: ["{{ inventory_hostname }}"], path: /alertmanager/metrics}
# URL of Alertmanager for links in notifications. Defaults to its URL behind the host's monitoring proxy.
alertmanager_external_url: "{{ prometheus_external_url | regex_replace('prometheus/$', 'alertmanager/') }}"
# URL of a Slack-compatible webhook, Discord, Teams, ntfy or an SMTP server that receives all alerts, with or without a monitoring host.
# Store it in the vault. Without it or other receivers, alerts are only displayed, and preflight warns.
alertmanager_webhook: ""
# Additional notification channels in Alertmanager's receiver syntax, as one list per type (email_configs, pagerduty_configs,
# webhook_configs). Only Alertmanager can read the secrets in these lists. See
# https://prometheus.io/docs/alerting/latest/configuration/#receiver.
alertmanager_receivers: {}
# Global Alertmanager settings that all receivers share, such as smtp_smarthost and smtp_from. Only Alertmanager can read the secrets among
# them.
alertmanager_global: {}
# URL of a dead man's switch, which receives POST requests while alerting works: every minute from Alertmanager, or else after each run of a
# host's checks. Store it in the vault. An empty value disables these requests.
alertmanager_watchdog_url: ""
# HTTP proxy through which Alertmanager, the workers and the hosts' checks send alerts and call the dead man's switch, such as
# `http://proxy.example.org:3128`. The URL can include a login. If it is empty, `http_config.proxy_url` of `alertmanager_global` applies.
# E-mail does not use a proxy.
alertmanager_proxy: ""
# Hours between repeated notifications for a firing alert with severity `page`.
alertmanager_repeat_page: 2
# Hours between repeated notifications for a firing alert with severity `ticket`.
alertmanager_repeat_ticket: 24
