---
# Lets the services of an application run a release that its hosts have kept, in seconds; settings and secrets stay. What the newer
# release has changed in a database is the application's own: celery_app_rollback_commands.
#   -e rollback_to=<release>           one of those that playbooks/operations/releases.yml lists; without, the one before
#   -e rollback_application=<name>     where the site has several
- name: Check the release on all hosts
  hosts: celery_worker:celery_beat
  become: true
  gather_facts: false
  # What one host lacks, or what does not start on one, becomes current on none.
  any_errors_fatal: true
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.ping:
      any_errors_fatal: false

    - name: Read the shared variables
      ansible.builtin.import_role:
        name: site

    - name: Check that a valid application was specified
      ansible.builtin.assert:
        that: rollback_application | default('') in site_applications | map(attribute='name')
          or site_applications | length == 1 and rollback_application is not defined
        fail_msg: "Missing or unknown application. Set APP to one of: {{ site_applications | map(attribute='name') | join(', ') }}"
        quiet: true
      run_once: true

    - name: Read the installed releases
      celery_releases: &releases
        application: "{{ celery_app_name }}"
        releases: "{{ celery_app_home }}/releases"
      register: __rollback_kept
      when: rollback_application | default(celery_app_name) == celery_app_name

    - name: Configure the release to roll back to
      celery_releases:
        <<: *releases
        choose: "{{ rollback_to | default(ansible_play_hosts | map('extract', hostvars, ['__rollback_kept', 'releases'])
          | select('defined') | rollback_target) }}"
      register: __rollback
      when: rollback_application | default(celery_app_name) == celery_app_name

    - name: Check that the release starts with the current settings
      ansible.builtin.import_role:
        name: celery_app
        tasks_from: check.yml
      vars:
        __celery_app_revision_contents: ["*"]
        __celery_app_knows_waiting_tasks: false
      when:
        - __rollback is changed
        - not ansible_check_mode

    - name: Run the rollback commands
      ansible.builtin.command:
        cmd: celery-exec --application {{ celery_app_name }} {{ item }}
        expand_argument_vars: false
      loop: "{{ celery_app_rollback_commands }}"
      changed_when: true
      when:
        - __rollback is changed
        - inventory_hostname == site_app_first_host

- name: Start the release, host by host
  hosts: celery_worker:celery_beat
  become: true
  gather_facts: false
  serial: "{{ hostvars[groups['all'] | first].celery_app_deploy_serial | default(1) }}"
  any_errors_fatal: true
  tasks:
    - name: Check that no earlier host became unreachable
      ansible.builtin.import_role:
        name: common
        tasks_from: turn.yml

    - name: Start the release
      ansible.builtin.import_role:
        name: celery_app
        tasks_from: activate.yml
      when:
        - __rollback is not skipped
        - not ansible_check_mode

- name: Show the active release
  hosts: celery_worker:celery_beat
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: site

    - name: Show the active release
      ansible.builtin.debug:
        msg: >-
          {{ celery_app_name }} {{ 'would run' if ansible_check_mode else 'runs' }} {{ __rollback.chosen.name }}, built
          {{ __rollback.chosen.built }} UTC from {{ __rollback.chosen.source }}. The next `make deploy` deploys celery_app_source again.
      when:
        - __rollback is not skipped
        - inventory_hostname == site_app_first_host
