---
- name: Configure backup monitoring
  ansible.builtin.import_role:
    name: celery_platform.stack.common
    tasks_from: backup_record.yml
  when: redis_backup_recipients | length > 0 or __site_backup_record in __probe.paths
