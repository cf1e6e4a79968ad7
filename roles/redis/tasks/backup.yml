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

- name: Install age
  ansible.builtin.apt:
    name: age
    install_recommends: false
    lock_timeout: "{{ site_apt_lock_timeout }}"
  environment: "{{ site_apt_environment }}"

- name: Read the replication roles
  redis_dump:
    server: "{{ __redis_server }}"
  register: __redis_dump

- name: Create a Redis backup on the controller
  when: inventory_hostname == ansible_play_hosts | map('extract', hostvars) | sort(attribute='__redis_dump.rank')
    | map(attribute='inventory_hostname') | first
  block:
    - name: Create an encrypted Redis backup
      redis_dump:
        server: "{{ __redis_server }}"
        dest: "{{ __redis_backup }}"
        recipients: "{{ redis_backup_recipients }}"
      register: __redis_saved

    # As itself: what root reads would come by way of memory.
    - name: Copy the backup to the controller
      ansible.builtin.fetch:
        src: "{{ __redis_backup }}"
        dest: "{{ redis_backup_directory }}/.partial"
        flat: true
      vars: {ansible_become: false}
      when: not ansible_check_mode

    # A run that was interrupted leaves no file that looks like a backup.
    - name: Create the final backup file from the completed download
      ansible.builtin.command:
        argv: [mv, "{{ __redis_folder }}/.partial", "{{ __redis_folder }}/redis-{{ now(utc=true, fmt='%Y-%m-%dT%H%M%SZ') }}.rdb.age"]
      delegate_to: localhost
      vars:
        ansible_become: false
        __redis_folder: "{{ redis_backup_directory | expanduser }}"
      changed_when: true
      register: __redis_named

    - name: Remove the backup file from the host
      ansible.builtin.file:
        path: "{{ __redis_backup }}"
        state: absent

    - name: Remove old backups
      ansible.builtin.file:
        path: "{{ item }}"
        state: absent
      loop: "{{ __redis_backups[redis_backup_keep:] }}"
      delegate_to: localhost
      vars: {ansible_become: false}

    - name: Show the backup's size and path
      ansible.builtin.debug:
        msg: "Saved {{ __redis_saved.bytes | human_readable }} from Redis on {{ inventory_hostname }} to {{ __redis_named.cmd | last }}"
      when: not ansible_check_mode
