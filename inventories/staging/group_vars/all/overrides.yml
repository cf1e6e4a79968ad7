---
# Settings that differ from production. main.yml is a symlink to the production settings.
celery_app_source: git+https://git.example.org/shop.git@main
celery_app_settings:
  log_level: DEBUG
redis_backup_recipients: []
celery_worker_list:
  - name: critical
    queues: [critical]
  - name: rest
    queues: [default, batch]
