---
# Before anything changes: that Redis holds no tasks, and that the file can be decrypted to its end.
- name: Read the replication roles
  redis_dump:
    server: "{{ __redis_server }}"
  register: __redis_dump

- name: Check the master and the backup file
  when: __redis_dump.rank == 1
  block:
    - name: Check that Redis holds no tasks
      redis_load:
        server: "{{ __redis_server }}"
        path: "{{ __redis_restored }}"
        backup: "{{ __redis_restore_file | basename }}"
      check_mode: true
      changed_when: false

    - name: Check that a backup exists
      ansible.builtin.assert:
        that: __redis_restore_file | length > 0
        fail_msg: "There is no backup in {{ redis_backup_directory }}. Specify a backup with FILE=<path>."
        quiet: true

    - name: Check that the backup can be decrypted
      ansible.builtin.command:
        argv: "{{ __redis_decrypt + ['--output=/dev/null', __redis_restore_file] }}"
        expand_argument_vars: false
      delegate_to: localhost
      vars: {ansible_become: false}
      changed_when: false
