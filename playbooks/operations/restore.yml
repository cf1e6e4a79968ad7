---
# Brings what `make backup` has saved into a Redis that holds no tasks, as that of a site that was just set up anew. Workers wait
# meanwhile. A run that was interrupted is finished by the next one.
#   -e redis_restore_file=<path>   the file; without, the last one of redis_backup_directory
- name: Check the backup and the target Redis
  hosts: redis
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.ping:
      any_errors_fatal: false

    - name: Check the backup and the target Redis
      ansible.builtin.import_role:
        name: redis
        tasks_from: restore_check.yml
        rolespec_validate: false

- name: Drain the workers
  hosts: celery_worker:celery_beat
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.ping:
      any_errors_fatal: false

    - name: Drain the host
      celery_drain:
        state: drained
        note: for a restore, since {{ now(utc=true, fmt='%Y-%m-%d %H:%M') }} UTC
      register: __restore_drained

- name: Restore the backup
  hosts: redis
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Restore the backup
      ansible.builtin.import_role:
        name: redis
        tasks_from: restore.yml
        rolespec_validate: false

- name: Undrain the workers
  hosts: celery_worker:celery_beat
  become: true
  gather_facts: false
  tasks:
    # Not where somebody else has drained it.
    - name: Undrain the host
      celery_drain:
        state: active
      when: __restore_drained.note is match('for a restore')
