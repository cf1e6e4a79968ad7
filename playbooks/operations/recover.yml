---
# Deploys to the replaced hosts, restores what the brokers have lost, and takes a new backup. The next run finishes an interrupted one.
# Check mode is the rehearsal: it ends after the checks. docs/how-to/recovery.md describes the steps.
#   -e redis_restore_file=<path>             the backup; by default, this deployment's newest
#   -e redis_restore_origin=<id>             also if the backup belongs to the deployment with this ID
#   -e recover_from_source=true              deploy celery_app_source instead of the backup's commit
#   -e recover_accept_removed_queues=true    also if saved tasks have no queue
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml
  vars: {__site_assigns_id: true}

# A broker's host comes first, so tasks that run once see its backup settings.
- name: Check the backup, the key and the code
  hosts: "{{ groups | celery_platform.stack._hosts('redis:rabbitmq:celery_platform') if groups['celery_platform'] | default([])
    else 'localhost' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - &variables
      name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options, and that the run includes the brokers
      celery_platform.stack._operation:
        name: recover
        call: backup.require_broker
        facts:
          groups: {redis: "{{ groups['redis'] | default([]) }}", rabbitmq: "{{ groups['rabbitmq'] | default([]) }}"}
          hosts: "{{ ansible_play_hosts }}"
      run_once: true

    - name: Read the running releases
      celery_platform.stack._running_releases:
      register: __recover_listing
      # The next task names all hosts that did not answer.
      ignore_unreachable: true

    - name: Check that all hosts answer
      celery_platform.stack._operation:
        call: recover.require_all_hosts
        facts: {members: "{{ groups['celery_platform'] }}"}
        by_host: {listings: __recover_listing}
      run_once: true

    - name: Read and decrypt the backup
      ansible.builtin.import_tasks: tasks/open_backup.yml

    # This decryption only verified the key. The restore decrypts the backup again, so that a failed deploy leaves no copy behind.
    - name: Remove the decrypted backup from the controller
      ansible.builtin.import_tasks: tasks/close_backup.yml

    - name: Read the history
      celery_platform.stack._data_identity:
        directory: "{{ __lock_directory | default('') }}"
        history: true
      register: __recover_history

    - name: Read the application's source
      ansible.builtin.set_fact:
        __recover_source: "{{ celery_app_source | default('') }}"
      # A URL can contain a login.
      no_log: true

    - name: Check the backup's queues and commits
      celery_platform.stack._operation:
        name: recover
        call: recover.plan
        facts:
          file: "{{ __redis.restore_file }}"
          decrypted: "{{ __restore_decrypted }}"
          applications: "{{ __site.applications }}"
          workers: "{{ (groups['celery_worker'] | default([]) + groups['celery_beat'] | default([])) | unique }}"
          recorded: "{{ __redis.backup_catalog.recorded }}"
          now: "{{ now().timestamp() }}"
          check: "{{ ansible_check_mode }}"
        by_host: {listings: __recover_listing, sources: __recover_source, histories: __recover_history}
      run_once: true
      register: __recover

    - name: Show the backup, and the code of each application
      ansible.builtin.debug:
        msg: "{{ __recover.text }}"
      run_once: true

    - name: Read the choices for the later steps
      ansible.builtin.set_fact:
        site_keep_release: "{{ celery_app_name | default('') not in __recover.built }}"
        __recover_backs_up: "{{ __site.backup_recipients[ansible_play_hosts | first] | length > 0 }}"

- name: Check all settings
  import_playbook: ../preflight.yml

- name: Check that the rehearsal has passed
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Show the outcome of the rehearsal
      ansible.builtin.debug:
        msg: "Check mode: nothing was changed. The backup, its key and the code are at hand, and the settings are valid."
      run_once: true
      when: ansible_check_mode

    - name: Create the note for a failed run
      celery_platform.stack._closing_note:
        failure: >-
          The recovery is not finished. Fix the cause, and run the same command again. New workers take no task before the restore.
      run_once: true
      when: not ansible_check_mode

    - name: Create the group that selects the remaining plays
      ansible.builtin.add_host:
        name: "{{ inventory_hostname }}"
        groups: [_celery_platform_recovers]
      changed_when: false
      when: not ansible_check_mode

- name: Configure the hosts and the brokers
  import_playbook: ../stages/servers.yml
  when: &is_real not ansible_check_mode

- name: Drain new hosts, so that their workers and beat wait
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Drain the host until the restore has ended
      celery_platform.stack.celery_drain:
        state: drained
        note: "{{ __recover.note }}"
      when: [*is_real, inventory_hostname in __recover.held]

- name: Start the other services
  import_playbook: ../stages/services.yml
  when: *is_real

- name: Check what the brokers have lost
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform') if '_celery_platform_recovers' in groups else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Check that the deploy has reached every host and broker
      ansible.builtin.assert:
        that: ansible_play_hosts | length == ansible_play_hosts_all | length and not __data_plan.silent
        fail_msg: Nothing was restored, because a host has failed or a broker does not answer.
        quiet: true
      run_once: true

    # A restore into an intact broker would return the tasks that have run since the backup.
    - name: Read whether a restore is needed
      ansible.builtin.set_fact:
        __recover_restores: "{{ __data_plan.lost | length > 0 or redis_restore_file | default('') | length > 0 }}"

    - name: Show that no restore is needed
      ansible.builtin.debug:
        msg: |-
          No broker lacks its data, so nothing is restored. To list the tasks of an earlier restore, run:
          {{ 'dead-letters list --reason restored' | celery_platform.stack._command }}
      run_once: true
      when: not __recover_restores

    # The restore follows. If a loss remains after it, the backup reports that.
    - name: Remove the deploy's report of the lost data
      celery_platform.stack._closing_note:
        lost_data: ""
      run_once: true

- name: Restore the backup
  import_playbook: restore.yml
  when: __recover_restores | default(false)

- name: Start the new workers and beat
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') if '_celery_platform_recovers' in groups else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - *variables

    - name: Undrain the host
      celery_platform.stack.celery_drain:
        state: active
        only_note: "{{ __recover.note }}"
      register: __recover_undrained

    # A drained host could not test its release. Only one name of a machine may find the note, because its aliases share the drain.
    - name: Check the new workers
      ansible.builtin.include_role:
        name: celery_platform.stack.celery_app
        tasks_from: activate.yml
      when: __recover.note in __site.machine_names | map('extract', hostvars) | map(attribute='__recover_undrained.note', default='')

- name: Create a new backup
  import_playbook: backup.yml
  when: [*is_real, __recover_backs_up]

- name: Check that the recovery has ended
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform') if '_celery_platform_recovers' in groups else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Remove the note for a failed run
      celery_platform.stack._closing_note:
        failure: ""
      run_once: true
      when: ansible_play_hosts | length == ansible_play_hosts_all | length

- name: Show the status
  import_playbook: status.yml
  when: *is_real
  vars:
    # As after a deploy, only a blocking problem fails the run.
    status_strict: false
