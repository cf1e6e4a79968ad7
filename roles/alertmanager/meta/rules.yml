---
probes:
  - name: host
    module: probe_host
    arguments:
      packages: [prometheus-alertmanager]
warnings:
  - that: (alertmanager_webhook or alertmanager_receivers) is truthy or groups['lab'] | default([]) | length > 0
    text: Alerts are displayed, but no notifications are sent. Set alertmanager_webhook or alertmanager_receivers to send them.
  - that: (alertmanager_webhook or __alertmanager.ticket_receivers or not alertmanager_receivers) is truthy
    text: alertmanager_receivers has only pagers, which get no alerts of the severity ticket. Set alertmanager_webhook for those.
  - that: not (__alertmanager.has_relay and __alertmanager.private_http_options)
    text: >-
      alertmanager_webhook is notified without these http_config options of alertmanager_global:
      {{ __alertmanager.private_http_options | join(', ') }}. Use alertmanager_proxy for a proxy, and the host's trust store for a CA.
rules:
  - variable: alertmanager_receivers
    that: alertmanager_receivers | reject('match', '^[a-z0-9]+_configs$') | length == 0
      and alertmanager_receivers.values() | reject('sequence') | length == 0
    found: alertmanager_receivers | list
    allowed: a mapping of Alertmanager receiver types (such as email_configs, pagerduty_configs or webhook_configs) to lists
  - variable: alertmanager_receivers
    that: not alertmanager_webhook or 'slack_configs' not in alertmanager_receivers
    found: alertmanager_receivers | list
    allowed: either slack_configs or alertmanager_webhook, but not both. Remove one of them
  - variable: alertmanager_global
    that: alertmanager_global | reject('match', '^(?!resolve_timeout$)[a-z0-9_]+$') | length == 0
    found: alertmanager_global | list
    allowed: Alertmanager's global settings, such as smtp_smarthost or smtp_from. resolve_timeout cannot be changed
  # The role host_checks validates the two secret URLs, which apply in every layout.
  - variable: alertmanager_external_url
    that: alertmanager_external_url is match('^https?://[^/\\s]+/alertmanager/$')
    allowed: a URL of the form https://<host>/alertmanager/, because the monitoring proxy serves Alertmanager at that path
  - variable: alertmanager_port
    that: 1 <= alertmanager_port <= 65535 and alertmanager_port != prometheus_port | int
    allowed: a number from 1 to 65535, other than prometheus_port
  - variable: alertmanager_relay_port
    that: 1 <= alertmanager_relay_port <= 65535 and alertmanager_relay_port != alertmanager_port
    allowed: a number from 1 to 65535, other than alertmanager_port
  - variable: alertmanager_repeat_page
    that: 1 <= alertmanager_repeat_page <= alertmanager_repeat_ticket | int
    allowed: a number of hours from 1 to the value of alertmanager_repeat_ticket
  - variable: alertmanager_repeat_ticket
    range: [null, 96]
    allowed: at most 96 hours, because Alertmanager keeps its notification log for only 120 hours
  - variable: alertmanager_receivers
    found: __alertmanager.invalid_levels
    allowed: >-
      critical, error, warning or info for PagerDuty, P1 to P5 for Opsgenie, and -2 to 2 for Pushover. A template that prints
      .CommonLabels.severity is also valid
  - variable: alertmanager_receivers
    that: alertmanager_receivers.values() | select('mapping') | length == 0
      and alertmanager_receivers.values() | select('sequence') | flatten(1) | reject('mapping') | length == 0
    problem: has a receiver that is not a list of mappings
    allowed: "a list for each type, such as email_configs: [{to: oncall@example.org}]"
