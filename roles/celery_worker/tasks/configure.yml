---
- name: Configure the worker units
  celery_platform.stack.config_files:
    files: "{{ __celery_worker.files | map('combine', {'template': 'celery-worker.service.j2'}) }}"
