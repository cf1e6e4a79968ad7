---
- name: Configure the services that monitor the broker
  config_files:
    # Committed once Flower or the exporter for Celery runs.
    transaction: celery_monitor
    files: "{{ query('for_applications', '__celery_monitor_files') | flatten + __celery_monitor_gone }}"
