---
probes:
  - name: host
    module: probe_host
    arguments:
      # Without D-Bus, only root can query systemd.
      packages: [dbus]
      running: [host-checks.timer]
warnings:
  # With monitoring, the role alertmanager gives this warning.
  - that: (host_checks_webhook or groups['monitoring'] | default([]) or groups['lab'] | default([])) is truthy
    text: No alert can reach anybody. Set alertmanager_webhook, deploy, and run `celery-stack test-alert`.
rules:
  - variable: host_checks_webhook
    that: __host_checks.service != '' or host_checks_webhook in ['', alertmanager_webhook, celery_app_alert_webhook]
    problem: is not a valid URL
    allowed: "{{ __host_checks.allowed_webhooks }}. An empty value disables the hosts' own notifications"
  - variable: alertmanager_webhook
    that: __alertmanager.service != '' or not alertmanager_webhook
    problem: is not a valid URL
    allowed: "{{ __host_checks.allowed_webhooks }}. An empty value disables these notifications"
  - variable: alertmanager_watchdog_url
    that: alertmanager_watchdog_url is match('^(https?://[^\\s]+)?$')
    problem: is not a valid URL
    allowed: an http:// or https:// URL, or "" to disable the watchdog
  - variable: host_checks_interval
    range: [10, 86400]
    allowed: a number of seconds from 10 to 86400
  - variable: host_checks_ignored
    found: __host_checks.unknown_names
    allowed: names of findings as the status shows them, such as CeleryBeatMissing
  - variable: alertmanager_proxy
    that: __alertmanager.proxy != '' or not alertmanager_proxy
    problem: is not a valid proxy URL
    allowed: HOST:PORT, http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with special characters in the password percent-encoded
