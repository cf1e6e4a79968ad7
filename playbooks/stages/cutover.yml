---
# Internal to migrate.yml: the steps during which no worker runs. They end with either the new or the old workers running.
# If Ansible ends the run first, the watchdog of the module _plain_cutover restarts the old services.
- name: Stop the old deployment
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform:plain_celery') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - &variables
      name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - &all_hosts
      name: Check that no host has failed
      ansible.builtin.assert:
        that: ansible_play_hosts | length == ansible_play_hosts_all | length
        fail_msg: "{{ ansible_play_hosts_all | reject('in', ansible_play_hosts) | join(', ') }} failed or became unreachable."
        quiet: true

    - name: Create the note for a failed run
      celery_platform.stack._closing_note:
        failure: "{{ __migrate_switch.notes.during }}"
      when: __migrate_switch.stops

    - name: Show the effect of an interruption
      ansible.builtin.debug:
        msg: Waiting for the running tasks of the old workers. If this run is interrupted during the switch, the old workers restart.
      when: __migrate_switch.stops and inventory_hostname == __migrate.host

    - name: Stop the old services, and check the broker again
      any_errors_fatal: true
      block:
        - name: Read the revoked task IDs, and start the watchdog
          celery_platform.stack._plain_cutover:
            step: begin
            application: "{{ __migrate.application }}"
            host: "{{ inventory_hostname }}"
            services: "{{ __migrate_switch.services }}"
            broker: "{{ __migration.broker if inventory_hostname == __migrate.host else omit }}"

        - name: Stop the old services
          celery_platform.stack._plain_cutover:
            step: stop
            application: "{{ __migrate.application }}"
            host: "{{ inventory_hostname }}"
            timeout: "{{ migrate_stop_timeout }}"
          register: __migrate_stopped

        # RabbitMQ shows a worker's tasks only once the worker has returned them.
        - name: Read the old servers
          ansible.builtin.import_tasks: ../tasks/read_plain_celery.yml
          vars:
            __plain_stage: stopped

        - name: Check that the tasks can be moved
          ansible.builtin.fail:
            msg: "{{ __plain.problems | join('\n') }}"
          when: __plain.problems | default([]) | length > 0

        - name: Read the old beat's last run times
          celery_platform.stack._plain_cutover:
            step: schedule
            application: "{{ __migrate.application }}"
            host: "{{ inventory_hostname }}"
            broker: "{{ __migration.broker }}"
            results: "{{ __migration.results }}"
            last_runs: "{{ __files }}"
          vars:
            __files: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('__migrate_stopped.last_runs', 'defined')
              | map(attribute='__migrate_stopped.last_runs') }}"
          when: inventory_hostname == __migrate.host and __files | length > 0
          register: __migrate_schedule
      rescue: &rescue
        - name: Stop the switch
          ansible.builtin.import_tasks: ../operations/tasks/migration_failure.yml

# Without a takeover, these three roles have already run. A skipped import would overwrite the results that they registered.
- name: Configure the existing Redis
  hosts: "{{ '!all' if '_migrate_failed' in groups else groups | celery_platform.stack._hosts('redis') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Configure Redis
      when: __migrate.deploys and __migrate_switch.takes_redis
      block:
        - name: Configure Redis
          ansible.builtin.include_role: {name: celery_platform.stack.redis, rolespec_validate: false}
      rescue: *rescue

- name: Configure the existing Sentinel
  hosts: "{{ '!all' if '_migrate_failed' in groups else groups | celery_platform.stack._hosts('redis_sentinel') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Configure Sentinel
      when: __migrate.deploys and __migrate_switch.takes_redis
      block:
        - name: Configure Sentinel
          ansible.builtin.include_role: {name: celery_platform.stack.redis_sentinel, rolespec_validate: false}
      rescue: *rescue

- name: Configure the existing RabbitMQ
  hosts: "{{ '!all' if '_migrate_failed' in groups else groups | celery_platform.stack._hosts('rabbitmq') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Configure RabbitMQ
      when: __migrate.deploys and __migrate_switch.takes_rabbitmq
      block:
        - name: Configure RabbitMQ
          ansible.builtin.include_role: {name: celery_platform.stack.rabbitmq, rolespec_validate: false}
      rescue: *rescue

- name: Start the new workers
  hosts: "{{ '!all' if '_migrate_failed' in groups else groups | celery_platform.stack._hosts('celery_platform:plain_celery') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - *variables

    - name: Start and test the new workers
      any_errors_fatal: true
      block:
        - *all_hosts

        - name: Start the application
          when: __migrate.deploys and inventory_hostname in __migrate.hosts
          block:
            - name: Run the deploy commands
              ansible.builtin.import_role: {name: celery_platform.stack.celery_app, tasks_from: migrate.yml}

            # The runtime package reads this file when beat starts (_beat/imported_runs.py).
            - name: Copy the old beat's last run times
              ansible.builtin.command:
                argv: [env, CELERY_REVISION=next, celery-exec, --application, "{{ celery_app_name }}", sh, -c, cat > ~/beat-last-runs.json]
                stdin: "{{ __last_runs | to_json }}"
              vars:
                __last_runs: "{{ hostvars[__migrate.host].__migrate_schedule.last_runs | default({}) }}"
              changed_when: true
              when: "'celery_beat' in group_names and __last_runs | length > 0"

            - name: Start the new revision
              ansible.builtin.import_role: {name: celery_platform.stack.celery_app, tasks_from: activate.yml}

            # Otherwise celery.yml, which deploys the other applications, would repeat the deploy commands.
            - name: Read the active revision
              ansible.builtin.include_role: {name: celery_platform.stack.celery_app, tasks_from: check.yml}

        - name: Check that the new workers run a test task
          ansible.builtin.command:
            argv: "{{ __celery_app.round_trip }}"
          changed_when: false
          when:
            - __migrate.deploys or __migrate_switch.stops
            - inventory_hostname in __migrate.hosts and 'celery_worker' in group_names
            - inventory_hostname not in __migrate.drained
      rescue: *rescue

- name: Restore the old deployment
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform:plain_celery') if '_migrate_failed' in groups else '!all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  ignore_unreachable: true
  vars:
    __stopping: "{{ ansible_play_hosts_all | map('extract', hostvars) | map(attribute='__migrate_restored.stopping', default=false)
      | select | length > 0 }}"
  tasks:
    - *variables

    - name: Restart the old services
      celery_platform.stack._plain_cutover:
        step: rollback
        application: "{{ __migrate.application }}"
        host: "{{ inventory_hostname }}"
      register: __migrate_restored
      ignore_errors: true

    - name: Wait for the old workers
      celery_platform.stack._plain_cutover:
        step: verify
        application: "{{ __migrate.application }}"
        host: "{{ inventory_hostname }}"
        timeout: "{{ 20 if __stopping else omit }}"
      when: __migrate_switch.stops and inventory_hostname == __migrate.host
      register: __migrate_verified
      ignore_errors: true

    - name: Create the report
      celery_platform.stack._operation:
        name: migrate
        call: migrate.failure
        facts: {plan: "{{ __migrate }}", stops: "{{ __migrate_switch.stops }}", hosts: "{{ ansible_play_hosts_all }}"}
        by_host: {errors: __migrate_error, restored: __migrate_restored, verified: __migrate_verified}
      run_once: true
      any_errors_fatal: true
      register: __migrate_failure

    - name: Remove the note for a failed run
      celery_platform.stack._closing_note:
        failure: ""

    - name: Stop the migration
      ansible.builtin.fail:
        msg: "{{ __migrate_failure.text }}"
      run_once: true
      any_errors_fatal: true

- name: Move the old tasks and results
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform:plain_celery') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - *variables

    - name: Create the note for a failed run
      celery_platform.stack._closing_note:
        failure: "{{ __migrate_switch.notes.commit }}"

    - name: Remove the old services from the boot sequence
      celery_platform.stack._plain_cutover:
        step: commit
        application: "{{ __migrate.application }}"
        host: "{{ inventory_hostname }}"
        services: "{{ __migrate_switch.services }}"

    - name: Create the note for a failure after the switch
      celery_platform.stack._closing_note:
        failure: "{{ __migrate_switch.notes.after }}"

    # The tasks need not wait for the rest of the deploy.
    - name: Move the old tasks and results
      ansible.builtin.import_tasks: ../operations/tasks/migration_move.yml
      vars:
        __migrate_follow: 0
      when: __migrate.deploys and inventory_hostname == __migrate.host
