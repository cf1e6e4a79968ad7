---
- name: Check that the backup has recipients
  ansible.builtin.assert:
    that: redis_backup_recipients | length > 0
    fail_msg: |-
      redis_backup_recipients is empty.
          File: {{ __site_environment.directory }}/group_vars/all/main.yml
          Allowed: age (age1…) or SSH (ssh-ed25519 …) public keys to encrypt the backup with. Store the private keys separately
    quiet: true
  run_once: true

- name: Read the replication roles
  celery_platform.stack.redis_dump:
    server: "{{ __redis.server }}"
  register: __redis_dump

# Hosts of an earlier version may be backed up before their next deploy.
- name: Create the deployment ID
  celery_platform.stack._deployment:
    step: claim
  when: __site_deployment is defined and __site_identity.record.id | default('') != __site_deployment.record.id

- name: Read which host to back up
  celery_platform.stack._operation:
    name: backup
    call: backup.plan
    facts:
      roles: "{{ __redis.roles }}"
      now: "{{ now().timestamp() }}"
      deployment: "{{ __site_deployment.record.id | default('') }}"
      folder: "{{ __redis.backup_folder }}"
      persistent: "{{ __redis.backup_catalog.persistent }}"
      uploads: "{{ redis_backup_upload_command | length > 0 }}"
  run_once: true
  register: __redis_plan

- name: Install age
  ansible.builtin.apt:
    name: age
    install_recommends: false
    lock_timeout: "{{ site_apt_lock_timeout }}"
  environment: "{{ __site.apt_environment }}"
  when:
    - inventory_hostname == __redis_plan.source
    - not __redis_dump.can_encrypt

- name: Show the backup that check mode does not create
  ansible.builtin.debug:
    msg: "{{ __redis_plan.check_text }}"
  run_once: true
  when: ansible_check_mode

- name: Create a Redis backup on the controller
  when:
    - inventory_hostname == __redis_plan.source
    - not ansible_check_mode
  block:
    - name: Create an encrypted Redis backup
      celery_platform.stack.redis_dump:
        server: "{{ __redis.server }}"
        dest: "{{ __redis_backup }}"
        recipients: "{{ redis_backup_recipients }}"
      register: __redis_saved

    - name: Create the backup directory
      celery_platform.stack._ignored_directory:
        path: "{{ __redis.backup_folder }}"
        generated: "{{ __redis.backup_catalog.generated }}"

    # As itself: what root reads would come by way of memory.
    - name: Copy the backup to the controller
      ansible.builtin.fetch:
        src: "{{ __redis_backup }}"
        dest: "{{ __redis.backup_catalog.files.partial }}"
        flat: true
      vars: {ansible_become: false}

    # A run that was interrupted leaves no file that looks like a backup.
    - name: Create the final backup file and remove old backups
      celery_platform.stack.redis_backup_store:
        src: "{{ __redis.backup_catalog.files.partial }}"
        dest: "{{ __redis_plan.path }}"
        saved: "{{ __redis_saved.saved }}"
        older: "{{ __redis.backup_catalog.prunable }}"
        is_broker: "{{ __redis.is_broker }}"
        keep: "{{ redis_backup_keep }}"
        index: "{{ __redis.backup_catalog.files.contents }}"
      delegate_to: localhost
      vars: {ansible_become: false}
      register: __redis_stored

    # The record identifies the backup after the hosts are lost. A deploy refuses to remove a key that a kept backup needs.
    - name: Create the deployment's record and the list of the keys that each backup needs
      ansible.builtin.copy:
        content: "{{ __contents[item] | to_nice_json }}"
        dest: "{{ __redis.backup_catalog.files[item] }}"
        mode: "{{ '0640' if item == 'record' else '0644' }}"
      loop: [record, key_ids]
      diff: false
      delegate_to: localhost
      vars:
        ansible_become: false
        __contents:
          record: "{{ __site_deployment.record | default({}) }}"
          key_ids: "{{ __redis.backup_keys | combine({__redis_stored.path | basename: __redis_backup_key_ids | default(none)}) }}"

    - name: Remove the backup file from the host
      ansible.builtin.file:
        path: "{{ __redis_backup }}"
        state: absent

    - name: Show the backup's size, path and contents
      ansible.builtin.debug:
        msg: |-
          Saved {{ __redis_saved.bytes | human_readable }} from Redis on {{ inventory_hostname }} to {{ __redis_stored.path }}
          {{ __redis_saved.saved | celery_platform.stack.backup_table(__redis.is_broker) }}

    - name: Run redis_backup_upload_command
      ansible.builtin.command:
        argv: "{{ redis_backup_upload_command }}"
        chdir: "{{ __redis.backup_folder }}"
        expand_argument_vars: false
      environment:
        BACKUP_DIRECTORY: "{{ __redis.backup_folder }}"
        BACKUP_FILE: "{{ __redis_stored.path }}"
      delegate_to: localhost
      vars: {ansible_become: false}
      changed_when: true
      when: redis_backup_upload_command | length > 0

    # Not an error, because a later step of the job may save the file.
    - name: Show that the backup will vanish with the job
      ansible.builtin.debug:
        msg: "{{ __redis_plan.warning }}"
      when: __redis_plan.warning | length > 0

# On every host, so that the status and the alert do not depend on one host or on this controller.
- name: Create the record of the backup
  celery_platform.stack.redis_backup_record:
    path: "{{ __redis_backup_record }}"
    deployed_files: "{{ __redis.backup_record_files }}"
    taken: "{{ __redis_plan.time }}"
    location: "{{ __redis_plan.location }}"
    deployment: "{{ __redis_plan.deployment }}"
  when:
    # A host leaves the play when its backup or upload fails.
    - __redis_plan.source in ansible_play_hosts and not ansible_check_mode
    - __redis_plan.location | length > 0
