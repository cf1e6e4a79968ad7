---
- name: Stop a retired Redis server, failing over first if it is the master
  celery_platform.stack.redis_restart:
    server: "{{ __redis_server }}"
    sentinels: "{{ redis_sentinel_endpoints }}"
    master_name: "{{ redis_sentinel_master }}"
    stay: "{{ redis_endpoints }}"
    state: stopped

- name: Read the list of Redis files that this role manages
  celery_platform.stack.redis_inspect:
    server: "{{ __redis_server }}"
    base: "{{ __redis_base }}"
    config: "{{ __redis_config }}"
    state: "{{ __redis_state }}"
    acl: "{{ __redis_acl_choices }}"
  register: __redis_retired

- name: Remove the disk guard
  celery_platform.stack.systemd_units:
    units:
      - {name: "{{ __redis_guard_service }}", state: absent, remove: ["{{ __redis_guard_settings }}"]}

- name: Remove the replication state and passwords
  celery_platform.stack.config_files:
    files: "{{ ([__redis_state, __redis_secrets] + __redis_retired.removable) | map('community.general.dict_kv', 'path')
      | map('combine', {'state': 'absent'}) }}"
