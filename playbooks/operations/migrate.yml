---
# Migrates a plain Celery deployment: deploys if that has not been done yet, replaces its workers, and moves its tasks and results.
# docs/migration.md describes the steps and the migrate_ variables.
#   -e migrate_sure=yes     without it, and in check mode, the run only reports what it finds
#   -e migrate_follow=600   seconds to keep forwarding the tasks of old producers, and returning their results
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml

- name: Check the migration settings
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform:plain_celery') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options
      celery_platform.stack._operation:
        name: migrate
      run_once: true

    # An old worker on an absent host would keep running.
    - name: Check that the run includes all hosts
      ansible.builtin.assert:
        that: (groups['celery_platform'] + groups['plain_celery'] | default([])) | reject('in', ansible_play_hosts) | length == 0
        fail_msg: This operation needs all hosts of the inventory. Run it without --limit.
        quiet: true
      run_once: true

    # Only the first migration runs the preflight.
    - name: Check the names and types of the variables
      celery_platform.stack.check_settings:
        roles: []
      vars:
        check_settings_without_hosts: true
      when: __migration.is_host

    - name: Check that the application is known
      ansible.builtin.assert:
        that: __migration.host | length > 0
        fail_msg: >-
          Set migrate_application in group_vars/all to an application that has a host in celery_worker. The inventory has:
          {{ __site.applications | map(attribute='name') | join(', ') or 'none' }}.
        quiet: true
      run_once: true

    # Without the old results, unfinished chords never complete. So leaving them behind must be a decision.
    - name: Check that the old deployment is described
      ansible.builtin.assert:
        that:
          - migrate_broker_url is defined and migrate_result_backend is defined
        fail_msg: >-
          Set migrate_broker_url and migrate_result_backend in group_vars/all. Use "" for the latter if there are no results in Redis.
          See docs/migration.md.
        quiet: true
      when: __migration.is_host

    # On the hosts of plain_celery too, because its release tells their watchdogs that the run has ended.
    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
      become: true
      when: migrate_sure | bool
      tags: [always]

    # Only a complete deploy writes the record, so an interrupted deploy is repeated.
    - name: Read whether the host has been deployed
      ansible.builtin.stat:
        path: "{{ __site.settings_record }}"
        get_checksum: false
      become: true
      when: inventory_hostname in __site.assigned_hosts
      register: __migrate_record

    - name: Read whether the application has been deployed
      celery_platform.stack.celery_deployed:
      become: true
      when: __migration.is_host
      register: __migrate_deployed

    - name: Read whether the host is drained
      ansible.builtin.stat:
        path: /etc/celery/drained.prom
        get_checksum: false
      become: true
      register: __migrate_drain

    - name: Read the host's takeovers
      ansible.builtin.set_fact:
        __migrate_takeovers: "{{ site_takeover | select('in', group_names) }}"

    # A later run only collects late tasks, and must not deploy new code or settings as a side effect.
    - name: Read which steps are needed
      ansible.builtin.set_fact:
        __migrate_confirmed: "{{ __confirmed }}"
        __migrate_is_new: "{{ __is_new }}"
        __migrate_deploys: "{{ __confirmed and __is_new }}"
        __migrate_application: "{{ __migration.name }}"
        __migrate_host: "{{ __migration.host }}"
        __migrate_application_hosts: "{{ __application_hosts }}"
        __migrate_drained: "{{ __application_hosts | map('extract', hostvars) | selectattr('__migrate_drain.stat.exists')
          | map(attribute='inventory_hostname') }}"
      vars:
        __application_hosts: "{{ __migration.hosts }}"
        __confirmed: "{{ migrate_sure | bool and not ansible_check_mode }}"
        __is_new: "{{ __migration.name not in hostvars[__migration.host].__migrate_deployed.applications
          or __site.assigned_hosts | map('extract', hostvars) | rejectattr('__migrate_record.stat.exists') | length > 0 }}"
      run_once: true

- name: Check all settings
  import_playbook: ../preflight.yml
  vars:
    __lock_wanted: false
  when: __migrate_is_new

- name: Check the old deployment
  hosts: "{{ groups | celery_platform.stack._hosts('celery_platform:plain_celery') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the old deployment
      ansible.builtin.import_tasks: tasks/migration_plan.yml

    - name: Show the remaining steps
      ansible.builtin.debug:
        msg: >-
          This was a dry run, and nothing was changed. To migrate, run `{{ 'migrate --yes' | celery_platform.stack._command }}`.
          {{ 'The application is then built and checked before the old workers stop.' if __migrate_is_new else '' }}
      when: not __migrate_confirmed
      run_once: true

    # After all checks, so that a refused migration claims no host.
    - name: Create the deployment ID
      celery_platform.stack._deployment:
        step: claim
      become: true
      when: __migrate_deploys and 'celery_platform' in group_names

    - name: Read the state before the switch
      ansible.builtin.set_fact:
        __migrate_has_firewall: "{{ __firewall.unit_file in __common_probe.host.paths | default([]) }}"
        __site_failure_note: >-
          The migration failed before the switch, and this run moved no task.
          {{ 'The old workers are still running.' if __migrate_stops else 'It found no old worker running.' }}
      when: __migrate_confirmed

- name: Configure the hosts and the new brokers
  import_playbook: ../_servers.yml
  vars:
    __site_deferred:
      # An existing firewall must admit the new hosts. A new firewall could block the old workers, so it follows the switch.
      firewall: "{{ not __migrate_has_firewall }}"
      # A takeover restarts the server, so it is part of the switch.
      redis: "{{ __migrate_takes_redis }}"
      rabbitmq: "{{ __migrate_takes_rabbitmq }}"
  when: __migrate_deploys

- name: Check that the application starts
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    # prepare.yml has checked the other hosts.
    - name: Check that the application starts on new hosts
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: check.yml
      become: true
      when: __migrate_deploys and not __common_probe.ownership.deployed

- name: Replace the old workers
  import_playbook: _cutover.yml
  when: __migrate_confirmed

- name: Configure the firewall
  import_playbook: ../firewall.yml
  when: __migrate_deploys

- name: Start the services
  import_playbook: ../_services.yml
  when: __migrate_deploys

- name: Move the remaining tasks and results
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Move the old tasks and results
      ansible.builtin.import_tasks: tasks/migration_move.yml
      vars:
        __migrate_follow: "{{ migrate_follow }}"
      when: __migrate_confirmed and __migration.is_host

    - name: Show the next step
      ansible.builtin.debug:
        msg: "{{ __migration.outcome }} Run this command again after the last producer has switched to the new settings."
      when: __migrate_confirmed and __migration.is_host
