---
# Selects the backup, and decrypts it into `__restore_decrypted.path` on the controller. close_backup.yml removes that directory.
- name: Read the record of the last backup
  celery_platform.stack.redis_backup_record:
    path: "{{ __site_backup_record }}"
  register: __redis_recorded
  when: inventory_hostname in __redis.backup_hosts and not redis_restore_file | default('')

- name: Check that the backup belongs to this deployment
  ansible.builtin.assert:
    that: not __redis.backup_catalog.restore_refusal
    fail_msg: "{{ __redis.backup_catalog.restore_refusal }}"
    quiet: true
  run_once: true

- name: Create the decrypted backup
  celery_platform.stack.redis_backup_decrypt:
    src: "{{ __redis.restore_file }}"
    identity: "{{ redis_backup_identity }}"
    owner: "{{ __site_environment.path }} {{ __redis.restored | dirname }}"
  run_once: true
  check_mode: false
  register: __restore_decrypted
