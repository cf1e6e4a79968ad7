---
- name: Configure the broker monitoring services
  celery_platform.stack.config_files:
    # Committed once Flower or the exporter for Celery runs.
    transaction: celery_monitor
    files: "{{ query('celery_platform.stack.for_applications', '__celery_monitor_files') | flatten + __celery_monitor_gone }}"
