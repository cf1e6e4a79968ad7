---
- name: Restore the backup into the master
  when: __redis_dump.rank == 1
  block:
    - name: Create a file for the decrypted backup
      ansible.builtin.tempfile:
        prefix: celery-platform-restore.
      delegate_to: localhost
      vars: {ansible_become: false}
      register: __redis_decrypted

    - name: Create the decrypted backup
      ansible.builtin.command:
        argv: "{{ __redis_decrypt + ['--output=' ~ __redis_decrypted.path, __redis_restore_file] }}"
        expand_argument_vars: false
      delegate_to: localhost
      vars: {ansible_become: false}
      changed_when: true

    - name: Create a directory for the backup on the host
      config_files:
        files:
          - {path: "{{ __redis_restored | dirname }}", state: directory, mode: "0700"}

    - name: Copy the backup to the host
      ansible.builtin.copy:
        src: "{{ __redis_decrypted.path }}"
        dest: "{{ __redis_restored }}"
        owner: root
        group: root
        mode: "0600"
      diff: false

    - name: Restore the backup
      redis_load:
        server: "{{ __redis_server }}"
        path: "{{ __redis_restored }}"
        backup: "{{ __redis_restore_file | basename }}"
      register: __redis_loaded

    - name: Show the restore result
      ansible.builtin.debug:
        msg: >-
          {{ 'Restored ' ~ __redis_loaded['keys'] ~ ' keys into Redis on ' ~ inventory_hostname ~ ' from ' ~ __redis_restore_file
          if __redis_loaded is changed else 'An interrupted run has already restored this backup: ' ~ __redis_restore_file }}
  always:
    - name: Remove decrypted backups, including leftovers from interrupted runs
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: "{{ query('ansible.builtin.fileglob', (__redis_decrypted.path | dirname) ~ '/celery-platform-restore.*') }}"
      delegate_to: localhost
      vars: {ansible_become: false}
      when: __redis_decrypted.path is defined

    - name: Remove the backup file from the host
      config_files:
        files:
          - {path: "{{ __redis_restored | dirname }}", state: absent}
