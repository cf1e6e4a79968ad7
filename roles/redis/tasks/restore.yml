---
# Loads the file that restore_check.yml has left on the master.
- name: Restore the backup
  celery_platform.stack.redis_load:
    server: "{{ __redis.server }}"
    path: "{{ __redis.restored }}"
    backup: "{{ __redis_staged.checksum }}"
    # The check has passed. Tasks that were published since then must not stop the restore.
    merge: true
    again: "{{ __redis_target.options.again }}"
  register: __redis_loaded
  failed_when: false

- name: Show the restore result
  ansible.builtin.debug:
    msg: "{{ __redis_loaded | celery_platform.stack.restore_summary }}"
  when: __redis_loaded.added is defined

- name: Read the error
  ansible.builtin.set_fact:
    __redis_restore_error: |-
      {{ __redis_loaded.msg | default('The restore failed.') }}
      The backup may be partly restored. Fix the cause and run the same command again to add the rest.
  when: __redis_loaded.added is not defined
