---
# Tells the alert RedisBackupOverdue whether backups are expected. The record is on the Redis hosts, or else on the RabbitMQ hosts.
- name: Configure backup monitoring
  celery_platform.stack.redis_backup_record:
    path: "{{ __site_backup_record }}"
    deployed_files: "{{ __redis.backup_record_files }}"
    max_age: "{{ redis_backup_max_age if __is_expected else 0 }}"
    inherited: "{{ __redis.persistent_backups | first | default('') | celery_platform.stack.backup_time if __is_expected else 0 }}"
  vars:
    __is_expected: "{{ redis_backup_recipients | length > 0 and inventory_hostname in __redis.backup_hosts }}"
