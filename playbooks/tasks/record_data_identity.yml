---
# Follows read_data_identity.yml. Leaves the losses in `__data_plan.losses`, and the expected IDs in `__data_record.ids`.
- name: Read whether a broker has lost its data
  celery_platform.stack._operation:
    call: data_identity.plan
    facts:
      deployment: "{{ __site_deployment.record | default({}) }}"
      groups: {redis: "{{ groups['redis'] | default([]) }}", rabbitmq: "{{ groups['rabbitmq'] | default([]) }}"}
      places: "{{ __site.data_places }}"
      backed_up: "{{ __redis.backup_catalog.lost_data }}"
      restored: "{{ __data_restored | default({}) }}"
      accept: "{{ site_accept_data_loss | bool }}"
      moves: "{{ __stored_data_moves | default(false) }}"
    by_host: {answers: __data_answer}
  run_once: true
  register: __data_plan

- name: Create the IDs of the brokers' data
  celery_platform.stack._data_identity:
    directory: "{{ __lock_directory | default('') }}"
    redis: "{{ __redis.server if 'redis' in group_names else omit }}"
    rabbitmq: "{{ __rabbitmq.node if 'rabbitmq' in group_names else omit }}"
    assign: "{{ __data_plan.assign }}"
    places: "{{ __data_plan.places }}"
  register: __data_assigned
  when: __data_plan.assign | select('in', __data_answer.live | default({})) | length > 0 and not ansible_check_mode

- name: Read which IDs the brokers have stored
  celery_platform.stack._operation:
    call: data_identity.confirm
    facts:
      deployment: "{{ __site_deployment.record | default({}) }}"
      planned: "{{ __data_plan | combine({'assign': {}} if ansible_check_mode else {}) }}"
    by_host: {answers: __data_answer, assigned: __data_assigned}
  run_once: true
  register: __data_record

- name: Create the record of the brokers' data
  celery_platform.stack._data_identity:
    directory: "{{ __lock_directory | default('') }}"
    record: "{{ __data_record.record }}"
  when: __data_answer.record | default(__data_record.record) != __data_record.record and not ansible_check_mode
