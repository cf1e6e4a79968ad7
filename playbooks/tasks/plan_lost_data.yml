---
# Follows record_data_identity.yml. Leaves the pauses to store in `__data_loss.pauses`.
- name: Read the IDs of the brokers that --limit excludes
  celery_platform.stack._data_identity:
    as_deployed: true
  delegate_to: "{{ item }}"
  loop: "{{ __data_excluded_hosts }}"
  run_once: true
  # A deploy with --limit does not depend on the other hosts. The status reports a broker that does not answer.
  ignore_unreachable: true
  failed_when: false
  timeout: 90
  register: __data_excluded

- name: Read the history of the pauses
  celery_platform.stack._data_identity:
    directory: "{{ __lock_directory | default('') }}"
    history: true
  when: __data_plan.lost | length > 0 or __data_excluded.results | selectattr('live', 'defined') | length > 0
  register: __data_history

- name: Read which queues were paused
  celery_platform.stack._operation:
    call: lost_data.plan
    facts:
      planned: "{{ __data_plan }}"
      excluded: "{{ __data_excluded.results }}"
      applications: "{{ __site.applications }}"
      broker_places: "{{ __site.broker_places }}"
      backup: "{{ __redis.backup_catalog.newest }}"
      accept: "{{ site_accept_data_loss | bool }}"
    by_host: {histories: __data_history}
  run_once: true
  register: __data_loss

# A callback prints it and sets the exit status when all plays have run, including those of a playbook that imports site.yml.
- name: Create the report of the lost data
  celery_platform.stack._closing_note:
    lost_data: "{{ __data_loss.ending }}"
  run_once: true
