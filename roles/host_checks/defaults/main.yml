---
# The receiver that a host notifies while no monitoring watches it. A secret.
host_checks_webhook: "{{ alertmanager_webhook or celery_app_alert_webhook }}"
# Seconds between runs.
host_checks_interval: 120
# The names of findings that neither the timer nor `status` reports.
host_checks_ignored: []
