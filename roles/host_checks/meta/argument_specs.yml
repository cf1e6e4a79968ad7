---
argument_specs:
  main:
    short_description: Let a host check itself
    description:
      - Installs a timer that runs the checks of C(celery-stack status) for its own host.
    options:
      host_checks_webhook:
        description: >-
          URL of the receiver that a host notifies while there is no working monitoring. By default, C(alertmanager_webhook), or else
          C(celery_app_alert_webhook). An empty value disables the notifications. Store it in the vault.
        type: str
      host_checks_interval:
        description: Seconds between runs. A finding is sent when two consecutive runs have seen it.
        type: int
        default: 120
      host_checks_ignored:
        description: Names of findings that neither the timer nor C(status) reports, such as C(CeleryBeatMissing).
        type: list
        elements: str
        default: []
