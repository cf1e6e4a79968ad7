---
# Migrates a plain Celery deployment: stops its units, deploys if that has not been done yet, and moves its tasks and results.
# docs/migration.md describes the steps and the migrate_ variables.
#   -e migrate_sure=yes     without it, and in check mode, the run only reports what it finds
#   -e migrate_follow=600   seconds to keep forwarding the tasks of old producers, and returning their results
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml

- name: Check the old deployment
  hosts: ~^(celery_platform|plain_celery)$
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    # An old worker on an absent host would keep running.
    - name: Check that the run includes all hosts
      ansible.builtin.assert:
        that: (groups['celery_platform'] + groups['plain_celery'] | default([])) | reject('in', ansible_play_hosts) | length == 0
        fail_msg: This operation needs all hosts of the inventory. Run it without --limit.
        quiet: true
      run_once: true

    - name: Check that the application is known
      ansible.builtin.assert:
        that: __site_plain_host | length > 0
        fail_msg: >-
          Set migrate_application in group_vars/all to an application that has a host in celery_worker. The inventory has:
          {{ site_applications | map(attribute='name') | join(', ') or 'none' }}.
        quiet: true
      run_once: true

    # Without the old results, unfinished chords never complete. So leaving them behind must be a decision.
    - name: Check that the old deployment is described
      ansible.builtin.assert:
        that:
          - migrate_broker_url is defined and migrate_result_backend is defined
          - migrate_follow | default(0) | string is match('[0-9]+$') and migrate_stop_timeout | default(0) | string is match('[0-9]+$')
        fail_msg: >-
          Set migrate_broker_url and migrate_result_backend in group_vars/all. Use "" for the latter if there are no results in Redis.
          migrate_follow and migrate_stop_timeout are optional, and must be whole seconds. See docs/migration.md.
        quiet: true
      when: __site_plain_is_host

    - name: Read the old units
      celery_platform.stack.plain_celery_units:
        names: "{{ migrate_units | default([]) }}"
        host: "{{ inventory_hostname }}"
      become: true
      when: "'celery_alias' not in group_names"
      register: __migrate_units

    - name: Read the old servers
      ansible.builtin.import_tasks: ../tasks/read_plain_celery.yml
      vars:
        __plain_stage: running

    - name: Show the old deployment
      ansible.builtin.debug:
        msg: "{{ __plain.report | join('\n') }}"
      when: __site_plain_is_host and __plain.report | length > 0

    - name: Check that the old deployment can be migrated
      ansible.builtin.fail:
        msg: |-
          The migration cannot start; nothing was changed on any host.
          {% for problem in __plain.problems %}
          - {{ problem }}
          {% endfor %}
      when: __site_plain_is_host and __plain.problems | length > 0

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
      become: true
      when: migrate_sure | default(false) | bool and 'celery_platform' in group_names
      tags: [always]

    # Only a complete deploy writes the record, so an interrupted deploy is repeated.
    - name: Read whether the host has been deployed
      ansible.builtin.stat:
        path: "{{ site_settings_record }}"
        get_checksum: false
      become: true
      when: inventory_hostname in site_assigned_hosts
      register: __migrate_record

    - name: Read whether the application has been deployed
      celery_platform.stack.celery_deployed:
      become: true
      when: __site_plain_is_host
      register: __migrate_deployed

    # A later run only collects late tasks, and must not deploy new code or settings as a side effect.
    - name: Read which steps are needed
      ansible.builtin.set_fact:
        __migrate_confirmed: "{{ __confirmed }}"
        __migrate_is_new: "{{ __is_new }}"
        __migrate_deploys: "{{ __confirmed and __is_new }}"
      vars:
        __confirmed: "{{ migrate_sure | default(false) | bool and not ansible_check_mode }}"
        __is_new: "{{ __site_plain_name not in hostvars[__site_plain_host].__migrate_deployed.applications
          or site_assigned_hosts | map('extract', hostvars) | rejectattr('__migrate_record.stat.exists') | length > 0 }}"
      run_once: true

# These are the steps of site.yml. The application is built while the old workers still run, and they stop while the firewall and the
# brokers are still unchanged.
- name: Check all settings
  import_playbook: ../preflight.yml
  vars:
    __lock_wanted: false
  when: __migrate_is_new

- name: Install system packages
  import_playbook: ../packages.yml
  when: __migrate_deploys

- name: Create host certificates
  import_playbook: ../pki.yml
  when: __migrate_deploys

- name: Install the new application revision
  import_playbook: ../prepare.yml
  when: __migrate_deploys

- name: Stop the old deployment
  hosts: ~^(celery_platform|plain_celery)$
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Show the remaining steps
      ansible.builtin.debug:
        msg: >-
          This was a dry run, and nothing was changed. Add {{ 'SURE=yes' | celery_platform.stack.commands('migrate') }} to stop the
          old units{{ ', deploy' if __migrate_is_new else '' }} and move the tasks.
      when: not __migrate_confirmed
      run_once: true

    - name: Stop the old units, and check the broker again
      when: __migrate_confirmed
      vars:
        __problems: "{{ hostvars[__site_plain_host].__plain.problems }}"
      block:
        - name: Stop and disable the old units
          celery_platform.stack.plain_celery_units:
            names: "{{ migrate_units | default([]) }}"
            state: stopped
            timeout: "{{ migrate_stop_timeout | default(omit) }}"
          become: true
          when: "'celery_alias' not in group_names"

        # Only now can other workers and clients be told from the stopped ones. RabbitMQ shows a worker's tasks only once it returns them.
        - name: Read the old servers
          ansible.builtin.import_tasks: ../tasks/read_plain_celery.yml
          vars:
            __plain_stage: stopped

        - name: Restore the old units
          ansible.builtin.systemd_service:
            name: "{{ item.name }}"
            state: "{{ 'started' if item.state == 'running' else omit }}"
            enabled: "{{ item.enabled }}"
          become: true
          loop: "{{ __migrate_units.units | default([]) | selectattr('named') | rejectattr('state', 'eq', 'missing') }}"
          loop_control:
            label: "{{ item.name }}"
          when: __problems | length > 0 and (item.enabled or item.state == 'running')

        - name: Check that the old deployment has stopped
          ansible.builtin.fail:
            msg: |-
              The migration cannot continue. No task was moved, and the old units are as they were before this run.
              {% for problem in __problems %}
              - {{ problem }}
              {% endfor %}
          when: __problems | length > 0
          run_once: true

- name: Configure the firewall
  import_playbook: ../firewall.yml
  when: __migrate_deploys

- name: Remove retired applications
  import_playbook: ../retire.yml
  when: __migrate_deploys

- name: Configure Redis
  import_playbook: ../redis.yml
  when: __migrate_deploys

- name: Configure RabbitMQ
  import_playbook: ../rabbitmq.yml
  when: __migrate_deploys

- name: Start the application services
  import_playbook: ../celery.yml
  when: __migrate_deploys

- name: Configure producer services
  import_playbook: ../producers.yml
  when: __migrate_deploys

- name: Configure Flower and the proxy
  import_playbook: ../flower.yml
  when: __migrate_deploys

- name: Configure monitoring
  import_playbook: ../monitoring.yml
  when: __migrate_deploys

- name: Stop services removed from the inventory
  import_playbook: ../cleanup.yml
  when: __migrate_deploys

- name: Create the record of the deployed settings
  import_playbook: ../record.yml
  when: __migrate_deploys

- name: Move the old tasks and results
  hosts: celery_worker
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Move the old tasks and results
      celery_platform.stack.plain_celery_move:
        application: "{{ celery_app_name }}"
        broker: "{{ __site_plain_broker }}"
        results: "{{ __site_plain_results }}"
        ignore_queues: "{{ migrate_ignore_queues | default([]) }}"
        follow: "{{ migrate_follow | default(0) }}"
      become: true
      when: __migrate_confirmed and __site_plain_is_host
      register: __migrate_moved

    - name: Show the moved tasks
      ansible.builtin.debug:
        msg: |-
          {{ 'Moved: ' ~ __migrate_moved.moved | join(', ') if __migrate_moved.moved else 'There was nothing to move' }}.
          Run this command again after the last producer has switched to the new settings.
      when: __migrate_moved is not skipped
