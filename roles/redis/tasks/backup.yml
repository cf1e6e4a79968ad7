---
- name: Check that the backup has recipients
  ansible.builtin.assert:
    that: redis_backup_recipients | length > 0
    fail_msg: |-
      redis_backup_recipients is empty.
          File: {{ inventory_dir }}/group_vars/all/main.yml
          Allowed: age (age1…) or SSH (ssh-ed25519 …) public keys to encrypt the backup with. Store the private keys separately
    quiet: true
  run_once: true

- name: Read the replication roles
  celery_platform.stack.redis_dump:
    server: "{{ __redis_server }}"
  register: __redis_dump

# A fact, because the choice must not change when the chosen host fails.
- name: Read which host to back up
  ansible.builtin.set_fact:
    __redis_source: "{{ __redis_roles | celery_platform.stack.backup_source }}"
    __redis_backup_time: "{{ now().timestamp() | int }}"
  run_once: true

- name: Install age
  ansible.builtin.apt:
    name: age
    install_recommends: false
    lock_timeout: "{{ site_apt_lock_timeout }}"
  environment: "{{ site_apt_environment }}"
  when:
    - inventory_hostname == __redis_source
    - not __redis_dump.can_encrypt

- name: Show the backup that check mode does not create
  ansible.builtin.debug:
    msg: "Check mode: no backup was created. Redis on {{ __redis_source }} would be saved to {{ __redis_backup_folder }}."
  run_once: true
  when: ansible_check_mode

- name: Create a Redis backup on the controller
  when:
    - inventory_hostname == __redis_source
    - not ansible_check_mode
  block:
    - name: Create an encrypted Redis backup
      celery_platform.stack.redis_dump:
        server: "{{ __redis_server }}"
        dest: "{{ __redis_backup }}"
        recipients: "{{ redis_backup_recipients }}"
      register: __redis_saved

    # As itself: what root reads would come by way of memory.
    - name: Copy the backup to the controller
      ansible.builtin.fetch:
        src: "{{ __redis_backup }}"
        dest: "{{ __redis_backup_folder }}/.partial"
        flat: true
      vars: {ansible_become: false}

    # A run that was interrupted leaves no file that looks like a backup.
    - name: Create the final backup file and remove old backups
      celery_platform.stack.redis_backup_store:
        src: "{{ __redis_backup_folder }}/.partial"
        dest: "{{ __redis_backup_folder }}/{{ __redis_backup_time | celery_platform.stack.backup_name }}"
        saved: "{{ __redis_saved.saved }}"
        older: "{{ __redis_backups }}"
        keep: "{{ redis_backup_keep }}"
        index: "{{ __redis_backup_folder }}/{{ __redis_backup_index }}"
      delegate_to: localhost
      vars: {ansible_become: false}
      register: __redis_stored

    - name: Remove the backup file from the host
      ansible.builtin.file:
        path: "{{ __redis_backup }}"
        state: absent

    - name: Show the backup's size, path and contents
      ansible.builtin.debug:
        msg: |-
          Saved {{ __redis_saved.bytes | human_readable }} from Redis on {{ inventory_hostname }} to {{ __redis_stored.path }}
          {{ __redis_saved.saved | celery_platform.stack.backup_table }}

# On every host, so that the status and the alert do not depend on one host or on this controller.
- name: Create the record of the backup
  celery_platform.stack.redis_backup_record:
    path: "{{ __redis_backup_record }}"
    deployed_files: "{{ __redis_backup_record_files }}"
    taken: "{{ __redis_backup_time }}"
    location: "{{ __redis_backup_folder | celery_platform.stack.backup_location }}"
  when: hostvars[__redis_source].__redis_stored.path is defined
