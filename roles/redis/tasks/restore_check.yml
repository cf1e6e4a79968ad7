---
# Finds the master, and compares the backup with it. Leaves the decrypted backup on the master for restore.yml; restore_cleanup.yml
# removes it. A failure is stored in __redis_restore_error, so that the playbook can clean up before it fails.
- name: Read the replication roles
  celery_platform.stack.redis_dump:
    server: "{{ __redis.server }}"
  register: __redis_dump
  # Only the master is needed.
  failed_when: false
  when: "'redis' in group_names"

- name: Read which host is the master
  celery_platform.stack._operation:
    name: restore
    call: restore.find_master
    facts: {roles: "{{ __redis.roles }}", redis: "{{ groups['redis'] }}"}
  run_once: true
  register: __redis_target

- name: Check the backup and the master
  when: inventory_hostname == __redis_target.host
  block:
    - name: Check that Redis has exactly one master
      ansible.builtin.assert:
        that: not __redis_target.error
        fail_msg: "{{ __redis_target.error }}"
        quiet: true

    - name: Read the record of the last backup
      celery_platform.stack.redis_backup_record:
        path: "{{ __redis_backup_record }}"
      register: __redis_recorded
      when: not redis_restore_file | default('')

    - name: Check that the backup belongs to this deployment
      ansible.builtin.assert:
        that: not __redis.backup_catalog.restore_refusal
        fail_msg: "{{ __redis.backup_catalog.restore_refusal }}"
        quiet: true

    # Only a Redis server can read the file, so check mode needs the temporary copies too.
    - name: Copy the decrypted backup to the master
      check_mode: false
      block:
        - name: Create the decrypted backup
          celery_platform.stack.redis_backup_decrypt:
            src: "{{ __redis.restore_file }}"
            identity: "{{ redis_backup_identity }}"
            owner: "{{ __site_environment.path }} {{ __redis.restored }}"
          register: __redis_decrypted

        - name: Create a directory for the backup on the host
          celery_platform.stack.config_files:
            files:
              - {path: "{{ __redis.restored | dirname }}", state: directory, mode: "0700"}
          changed_when: false

        - name: Copy the backup to the host
          ansible.builtin.copy:
            src: "{{ __redis_decrypted.path }}"
            dest: "{{ __redis.restored }}"
            owner: root
            group: root
            mode: "0600"
          diff: false
          changed_when: false
          register: __redis_staged
      always:
        - name: Remove the decrypted backup from the controller
          ansible.builtin.file:
            path: "{{ __redis_decrypted.path }}"
            state: absent
          delegate_to: localhost
          vars: {ansible_become: false}
          changed_when: false
          when: __redis_decrypted.path is defined

    - name: Read the backup and compare it with Redis
      celery_platform.stack.redis_load:
        server: "{{ __redis.server }}"
        path: "{{ __redis.restored }}"
        backup: "{{ __redis_staged.checksum | default('') }}"
        merge: "{{ __redis_target.options.merge }}"
        again: "{{ __redis_target.options.again }}"
      check_mode: true
      changed_when: false
      register: __redis_preview

    - name: Check that the master is still reachable
      ansible.builtin.assert:
        that: __redis_preview is reachable and __redis_staged is reachable
        fail_msg: "{{ inventory_hostname }} became unreachable. Nothing was restored."
        quiet: true

    - name: Show the backup's age and contents
      ansible.builtin.debug:
        msg: "{{ __redis_preview | celery_platform.stack.restore_preview(__redis.restore_file, __redis_backup_index, now().timestamp(),
          __redis.backup_catalog.kept, __redis.is_broker) }}"

    - name: Check that Redis holds no tasks
      ansible.builtin.assert:
        that: not __redis_preview.refusal
        fail_msg: "Nothing was restored. {{ __redis_preview.refusal }}"
        quiet: true

    - name: Show what a restore would add
      ansible.builtin.debug:
        msg: "{{ __redis_preview | celery_platform.stack.restore_summary(ansible_check_mode) }}"
      when: ansible_check_mode or __redis_preview['keys'] == 0
  rescue:
    - name: Read the error
      ansible.builtin.set_fact:
        __redis_restore_error: "{{ ansible_failed_result.msg }}"
