---
# Switches an application to a release that its hosts have kept. Settings and secrets stay as they are. Each run goes one release further
# back, unless it completes an interrupted rollback (docs/runbooks/GoBack.md).
#   -e rollback_to=<release>           a release that playbooks/operations/releases.yml lists; by default, the previous one
#   -e rollback_application=<name>     where the site has several
- name: Read which hosts belong to the deployment
  import_playbook: ../hosts.yml
  vars: {__site_only_recorded_hosts: true}

- name: Check the release on all hosts
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  # If the release fails to start on one host, no host switches to it.
  any_errors_fatal: true
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.ping:
      any_errors_fatal: false

    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options
      celery_platform.stack._operation:
        name: rollback
        call: rollback.select
        facts: {applications: "{{ __site.applications | map(attribute='name') }}"}
      run_once: true
      register: __rollback_request

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
        details: "{{ rollback_application | default('') }}"
      tags: [always]

    - name: Read the installed releases
      celery_platform.stack.celery_releases: &releases
        application: "{{ celery_app_name }}"
        releases: "{{ celery_app_home }}/releases"
      register: __rollback_kept
      when: __rollback_request.application == celery_app_name

    - name: Configure the rollback
      when: __rollback_kept is not skipped
      block:
        - name: Read the target from the release histories
          celery_platform.stack._operation:
            name: rollback
            call: rollback.plan
            facts:
              application: "{{ celery_app_name }}"
              listings: "{{ dict(__hosts | zip(__hosts | map('extract', hostvars, '__rollback_kept'))) }}"
              duties: "{{ __celery_app.duties }}"
          vars:
            __hosts: "{{ __celery_app.hosts | select('in', ansible_play_hosts) }}"
          register: __rollback_plan

        - name: Configure the release to roll back to
          celery_platform.stack.celery_releases:
            <<: *releases
            choose: "{{ __rollback_plan.releases[inventory_hostname] }}"
          register: __rollback
          when: inventory_hostname in __rollback_plan.releases

    - name: Check that the release starts with the current settings
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: check.yml
      vars:
        __celery_app_rollback: "{{ __rollback_plan.direction }}"
      when:
        - __rollback is not skipped
        - not ansible_check_mode

- name: Check that the release reads all stored data
  import_playbook: ../stored_data.yml
  vars:
    __stored_data_rollback: true

- name: Run the rollback commands
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  tasks:
    - name: Run the rollback commands
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: commands.yml
      vars:
        __celery_app_commands: {kind: rollback, revision: current, list: "{{ celery_app_rollback_commands }}"}
      when:
        - __rollback is changed
        - inventory_hostname == __rollback_plan.command_host

- name: Start the release, host by host
  hosts: "{{ groups | celery_platform.stack._switch_order(hostvars | default(none)) }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  serial: "{{ groups | celery_platform.stack._batch_sizes(hostvars | default({})) }}"
  any_errors_fatal: true
  max_fail_percentage: 0
  tasks:
    - name: Start the release
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: activate.yml
      vars:
        __celery_app_finishes_later: true
        __celery_app_rollback: "{{ __rollback_plan.direction }}"
      when:
        - __rollback is not skipped
        - not ansible_check_mode

- name: Show the active release
  hosts: "{{ groups | celery_platform.stack._hosts('celery_worker:celery_beat') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars:
    __rollback_missed: "{{ __celery_app.hosts | select('in', ansible_play_hosts_all) | reject('in', ansible_play_hosts) }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Wait for busy workers after a step forward
      ansible.builtin.import_role:
        name: celery_platform.stack.celery_app
        tasks_from: finish.yml
        rolespec_validate: false
      vars:
        __celery_app_rollback: "{{ __rollback_plan.direction }}"
      when: __rollback is not skipped

    - name: Check that all services have started
      ansible.builtin.fail:
        msg: "{{ __celery_app_activated.problem }}"
      when: __celery_app_activated.problem | default('') | length > 0

    - name: Drain the hosts that lack the release
      celery_platform.stack.celery_drain:
        state: drained
        # The function `is_left_behind` recognises the start of this note.
        note: by a rollback to a release that this host lacks. Run deploy --keep-release before undrain
      when: inventory_hostname in __rollback_plan.drain | default([]) and __rollback_kept is not skipped and not __rollback_kept.drained

    - name: Configure the next rollback to go further back
      celery_platform.stack.celery_releases:
        <<: *releases
        finish: true
      when: __rollback is not skipped and not __rollback_missed

    - name: Show the active release
      when:
        - __rollback is not skipped
        - inventory_hostname == __celery_app.first_host
      block:
        - name: Read the outcome
          celery_platform.stack._operation:
            name: rollback
            call: rollback.report
            facts:
              application: "{{ celery_app_name }}"
              plan: "{{ __rollback_plan }}"
              result: "{{ __rollback }}"
              check: "{{ ansible_check_mode }}"
              rollback_commands: "{{ celery_app_rollback_commands | length }}"
              deploy_commands: "{{ celery_app_deploy_commands | length }}"
              unreachable: "{{ __rollback_missed }}"
          register: __rollback_report

        - name: Show the active release
          ansible.builtin.debug:
            msg: "{{ __rollback_report.text }}"

        - name: Check that all hosts were rolled back
          ansible.builtin.fail:
            msg: "{{ __rollback_report.problem }}"
          when: __rollback_report.problem | length > 0
