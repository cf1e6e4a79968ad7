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
  when: "'redis' in group_names"

# Hosts of an earlier version may be backed up before their next deploy.
- name: Create the deployment ID
  celery_platform.stack._deployment:
    step: claim
  when: __site_deployment is defined and __site_identity.record.id | default('') != __site_deployment.record.id

- name: Read the IDs of the brokers' data
  ansible.builtin.import_tasks: ../../tasks/read_data_identity.yml

- name: Create the record of the brokers' data
  ansible.builtin.import_tasks: ../../tasks/record_data_identity.yml

- name: Read which hosts to back up
  celery_platform.stack._operation:
    name: backup
    call: backup.plan
    facts:
      roles: "{{ __redis.roles }}"
      losses: "{{ __data_plan.losses }}"
      groups: "{{ groups }}"
      applications: "{{ __site.applications }}"
      now: "{{ now().timestamp() }}"
      deployment: "{{ __site_deployment.record.id | default('') }}"
      folder: "{{ __redis.backup_folder }}"
      persistent: "{{ __redis.backup_catalog.persistent }}"
      uploads: "{{ redis_backup_upload_command | length > 0 }}"
      is_automatic: "{{ __recover is defined or __maintain is defined }}"
    by_host: {answers: __data_answer}
  run_once: true
  register: __backup_plan

- name: Read the backup settings for all hosts
  ansible.builtin.set_fact:
    __backup_recipients: "{{ redis_backup_recipients }}"
    __backup_directory: "{{ __redis.backup_catalog.files.partial }}"
  run_once: true

# A deploy installs it, but the backups may have been configured since.
- name: Install age
  ansible.builtin.apt:
    name: age
    install_recommends: false
    lock_timeout: "{{ site_apt_lock_timeout }}"
  environment: "{{ __site.apt_environment }}"
  throttle: "{{ __site.machine_throttle }}"
  when:
    - inventory_hostname in [__backup_plan.redis, __backup_plan.rabbitmq]
      or (inventory_hostname in __backup_plan.applications and celery_broker == 'rabbitmq')
    - not __data_answer.can_encrypt

- name: Show the backup that check mode does not create
  ansible.builtin.debug:
    msg: "{{ __backup_plan.check_text }}"
  run_once: true
  when: ansible_check_mode

- name: Create a backup on the controller
  when: not ansible_check_mode
  block:
    # Save RabbitMQ before the dead letters and the results, which is the order in which a task moves through them.
    - name: Create the encrypted part for RabbitMQ
      celery_platform.stack._save_rabbitmq:
        node: "{{ __rabbitmq.node }}"
        applications: "{{ __site.applications }}"
        dest: "{{ __site_backup_part }}"
        recipients: "{{ __backup_recipients }}"
      register: __backup_rabbitmq
      when: inventory_hostname == __backup_plan.rabbitmq

    - name: Create the parts for the applications
      celery_platform.stack._save_application:
        application: "{{ __backup_plan.applications[inventory_hostname] }}"
        beat: "{{ 'celery_beat' in group_names }}"
        dest: "{{ __site_backup_part }}"
        recipients: "{{ __backup_recipients }}"
      register: __backup_application
      when: inventory_hostname in __backup_plan.applications

    - name: Create the encrypted part for Redis
      celery_platform.stack.redis_dump:
        server: "{{ __redis.server }}"
        dest: "{{ __site_backup_part }}"
        recipients: "{{ __backup_recipients }}"
      register: __backup_redis
      when: inventory_hostname == __backup_plan.redis

    - name: Create the manifest
      celery_platform.stack._operation:
        call: backup.combine
        facts:
          planned: "{{ __backup_plan }}"
          data: "{{ __data_record.ids }}"
          applications: "{{ __site.applications }}"
          redis_path: "{{ __site_backup_part }}"
        by_host: {redis: __backup_redis, rabbitmq: __backup_rabbitmq, described: __backup_application}
      run_once: true
      register: __backup

    - name: Create the backup directory
      celery_platform.stack._ignored_directory:
        path: "{{ __redis.backup_folder }}"
        generated: "{{ __redis.backup_catalog.generated }}"
      run_once: true

    - name: Remove the download of an interrupted run
      ansible.builtin.file:
        path: "{{ __backup_directory }}"
        state: absent
      delegate_to: localhost
      vars: {ansible_become: false}
      run_once: true

    # Without root, because Ansible would read root's file into memory.
    - name: Copy the parts to the controller
      ansible.builtin.fetch:
        src: "{{ item.value }}"
        dest: "{{ __backup_directory }}/{{ item.key }}"
        flat: true
      vars: {ansible_become: false}
      loop: "{{ __backup.parts[inventory_hostname] | default({}) | dict2items }}"

    - name: Remove the parts from the hosts
      ansible.builtin.file:
        path: "{{ item.value }}"
        state: absent
      loop: "{{ __backup.parts[inventory_hostname] | default({}) | dict2items }}"

    # A run that was interrupted leaves no file that looks like a backup. An incomplete backup replaces no other.
    - name: Create the backup file and remove old backups
      celery_platform.stack.redis_backup_store:
        src: "{{ __backup_directory }}"
        dest: "{{ __backup_plan.path }}"
        manifest: "{{ __backup.manifest }}"
        older: "{{ __redis.backup_catalog.prunable }}"
        uploads: "{{ redis_backup_upload_command | length > 0 }}"
        keep: "{{ __redis.backup_catalog.prunable | length + 1 if __backup.problems else redis_backup_keep }}"
        index: "{{ __redis.backup_catalog.files.contents }}"
      delegate_to: localhost
      vars: {ansible_become: false}
      run_once: true
      register: __backup_stored

    # The record identifies the backup after the hosts are lost. A deploy refuses to remove a key that a kept backup needs.
    - name: Create the deployment's record and the list of the keys that each backup needs
      ansible.builtin.copy:
        content: "{{ __contents[item] | to_nice_json }}"
        dest: "{{ __redis.backup_catalog.files[item] }}"
        mode: "{{ '0640' if item == 'record' else '0644' }}"
      loop: [record, key_ids]
      diff: false
      delegate_to: localhost
      run_once: true
      vars:
        ansible_become: false
        __contents:
          record: "{{ __site_deployment.record | default({}) }}"
          key_ids: "{{ __redis.backup_keys | combine({__backup_stored.path | basename: __backup_key_ids}) }}"

    - name: Show the backup's path and contents
      ansible.builtin.debug:
        msg: "{{ __backup.text }}"
      run_once: true

    - name: Run redis_backup_upload_command
      ansible.builtin.command:
        argv: "{{ redis_backup_upload_command }}"
        chdir: "{{ __redis.backup_folder }}"
        expand_argument_vars: false
      environment:
        BACKUP_DIRECTORY: "{{ __redis.backup_folder }}"
        BACKUP_FILE: "{{ __backup_stored.path }}"
      delegate_to: localhost
      vars: {ansible_become: false}
      run_once: true
      changed_when: true
      when: redis_backup_upload_command | length > 0

    - name: Remove the mark of a backup that is not uploaded
      ansible.builtin.file:
        path: "{{ __backup_stored.marker }}"
        state: absent
      delegate_to: localhost
      vars: {ansible_become: false}
      run_once: true
      when: redis_backup_upload_command | length > 0

    # Not an error, because a later step of the job may save the file.
    - name: Show that the backup will vanish with the job
      ansible.builtin.debug:
        msg: "{{ __backup_plan.warning }}"
      run_once: true
      when: __backup_plan.warning | length > 0

    # On several hosts, so that the status and the alert do not depend on one host or on this controller.
    - name: Create the record of the backup
      celery_platform.stack.redis_backup_record:
        path: "{{ __site_backup_record }}"
        deployed_files: "{{ __redis.backup_record_files }}"
        taken: "{{ __backup_plan.time }}"
        location: "{{ __backup_plan.location }}"
        deployment: "{{ __backup_plan.deployment }}"
      when: inventory_hostname in __redis.backup_hosts and __backup_plan.location | length > 0 and not __backup.problems
