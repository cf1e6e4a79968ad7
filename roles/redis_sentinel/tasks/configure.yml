---
- name: Configure Sentinel
  config_files:
    transaction: "{{ 'redis-sentinel' if __redis_sentinel_prepared.configured else omit }}"
    files:
      - path: "{{ __redis_sentinel_config }}"
        template: celery-platform-sentinel.conf.j2
        group: "{{ redis_implementation }}"
        mode: "0640"
        secret: true
      - {path: "{{ __redis_sentinel_drop_in_file }}", template: override.conf.j2}
