---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# URL of the receiver that a host notifies while there is no working monitoring. By default, `alertmanager_webhook`, or else
# `celery_app_alert_webhook`. An empty value disables the notifications. Store it in the vault.
host_checks_webhook: "{{ alertmanager_webhook or celery_app_alert_webhook }}"
# Seconds between runs. A finding is sent when two consecutive runs have seen it.
host_checks_interval: 120
# Names of findings that neither the timer nor `status` reports, such as `CeleryBeatMissing`.
host_checks_ignored: []
