---
- name: Configure the worker units
  config_files:
    files: "{{ __celery_worker_files }}"
