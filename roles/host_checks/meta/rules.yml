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
    text: No alert can reach anybody. Set alertmanager_webhook, which the hosts also notify without a monitoring host.
rules:
  - variable: host_checks_webhook
    that: host_checks_webhook in [alertmanager_webhook if groups['monitoring'] | default([]) else '', celery_app_alert_webhook]
      or host_checks_webhook is match('^(https?://[^\\s]+)?$')
    problem: is not a valid URL. Its default is alertmanager_webhook
    allowed: an http:// or https:// URL, or "" to disable the hosts' own notifications
  - variable: host_checks_interval
    that: 10 <= host_checks_interval <= 86400
    allowed: a number of seconds from 10 to 86400
  - variable: host_checks_ignored
    that: __host_checks.unknown_names | length == 0
    found: __host_checks.unknown_names
    allowed: names of findings as the status shows them, such as CeleryBeatMissing
