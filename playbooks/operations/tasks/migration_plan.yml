---
# Finds the old services, shows the effects of the migration, and fails if it cannot start. Changes no host.
- name: Read the old services
  celery_platform.stack.plain_celery_units:
    names: "{{ migrate_units }}"
    host: "{{ inventory_hostname }}"
  become: true
  when: "'celery_alias' not in group_names"
  register: __migrate_units

- name: Read the old servers
  ansible.builtin.import_tasks: ../../tasks/read_plain_celery.yml
  vars:
    __plain_stage: running

- name: Read which services are stopped
  celery_platform.stack._operation:
    name: migrate
    call: migrate.switch
    facts: {plan: "{{ __migrate }}", units: "{{ __migration.units }}"}
    by_host: {surveys: __plain, takeovers: __migrate_takeovers}
  run_once: true
  register: __migrate_switch

- name: Show the old deployment
  ansible.builtin.debug:
    msg: "{{ __plain.report | join('\n') }}"
  when: __plain.report | default([]) | length > 0

# This also validates the options that only this host has, such as its own migrate_stop_timeout.
- name: Read the planned changes
  celery_platform.stack._operation:
    name: migrate
    call: migrate.preview
    facts:
      plan: "{{ __migrate }}"
      host: "{{ inventory_hostname }}"
      services: "{{ __migrate_switch.services }}"
      copies_results: "{{ __migration.is_host and __migration.results.url | length > 0 }}"
      deploy: "{{ __deploy if __deploys else none }}"
      release: "{{ __release if __deploys and ('celery_worker' in group_names or 'celery_beat' in group_names) else none }}"
  vars:
    __deploys: "{{ __migrate.is_new and 'celery_platform' in group_names }}"
    __deploy:
      roles: "{{ site_roles }}"
      packages: "{{ __probe.missing_packages | default([]) }}"
      in_use: "{{ __probe.in_use | list }}"
      effects: "{{ __site_takeover_effects }}"
      redis_report: "{{ __redis.setup.report | default([]) }}"
      firewall: "{{ firewall_state == 'present' }}"
      producer: "{{ 'celery_producer' in group_names }}"
      restarts_producers: "{{ 'celery_producer' in group_names and celery_producer_restart }}"
    __release:
      units: "{{ __celery_app.worker_units + __celery_app.beat_units }}"
      commands: "{{ celery_app_deploy_commands if inventory_hostname == __celery_app.first_host and not site_keep_release else [] }}"
  register: __migrate_preview

- name: Show the planned changes
  ansible.builtin.debug:
    msg: "{{ __migrate_preview.text }}"
  when: __migrate_preview.text | length > 0

- name: Check that the old deployment can be migrated
  celery_platform.stack._operation:
    name: migrate
    call: migrate.guard
    facts: {plan: "{{ __migrate }}", services: "{{ __migrate_switch.services }}"}
    by_host: {surveys: __plain, probes: __common_probe}
  run_once: true
