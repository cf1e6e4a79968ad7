---
argument_specs:
  main:
    short_description: Sends alert notifications
    description:
      - Installs Debian's Alertmanager on 127.0.0.1. It groups the alerts from Prometheus, suppresses alerts that are symptoms of another
        alert, and posts notifications to a webhook.
    options:
      alertmanager_port:
        description: TCP port of Alertmanager. It listens only on 127.0.0.1; users connect through the monitoring proxy.
        type: int
        default: 9093
      alertmanager_relay_port:
        description: TCP port on 127.0.0.1 of the relay, which formats Alertmanager's messages for C(alertmanager_webhook).
        type: int
        default: 29093
      alertmanager_targets:
        description: Prometheus scrape targets for Alertmanager, in the format of C(exporters_targets).
        type: list
        elements: dict
      alertmanager_external_url:
        description: URL of Alertmanager for links in notifications. Defaults to its URL behind the host's monitoring proxy.
        type: str
      alertmanager_webhook:
        description: >-
          URL of a Slack-compatible webhook, Discord, Teams, ntfy or an SMTP server that receives all alerts, with or without a monitoring
          host. Store it in the vault. Without it or other receivers, alerts are only displayed, and preflight warns.
        type: str
        default: ""
      alertmanager_receivers:
        description: >-
          Additional notification channels in Alertmanager's receiver syntax, as one list per type (email_configs, pagerduty_configs,
          webhook_configs). Only Alertmanager can read the secrets in these lists. See
          https://prometheus.io/docs/alerting/latest/configuration/#receiver.
        type: dict
        default: {}
      alertmanager_global:
        description: >-
          Global Alertmanager settings that all receivers share, such as smtp_smarthost and smtp_from. Only Alertmanager can read the
          secrets among them.
        type: dict
        default: {}
      alertmanager_watchdog_url:
        description: >-
          URL of a dead man's switch, which receives POST requests while alerting works: every minute from Alertmanager, or else after each
          run of a host's checks. Store it in the vault. An empty value disables these requests.
        type: str
        default: ""
      alertmanager_proxy:
        description: >-
          HTTP proxy through which Alertmanager, the workers and the hosts' checks send alerts and call the dead man's switch, such as
          C(http://proxy.example.org:3128). The URL can include a login. If it is empty, C(http_config.proxy_url) of C(alertmanager_global)
          applies. E-mail does not use a proxy.
        type: str
        default: ""
      alertmanager_repeat_page:
        description: Hours between repeated notifications for a firing alert with severity C(page).
        type: int
        default: 2
      alertmanager_repeat_ticket:
        description: Hours between repeated notifications for a firing alert with severity C(ticket).
        type: int
        default: 24
