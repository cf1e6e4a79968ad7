---
- name: Create the replication state of a new Redis
  celery_platform.stack.redis_seed:
    path: "{{ __redis.state }}"
    content: "replicaof {address} {port}\n"
    content_of_master: ""
    itself: "{{ redis_address | celery_platform.stack.endpoint(redis_port) }}"
    first: "{{ __redis.first }}"
    nodes: "{{ redis_endpoints }}"
    sentinels: "{{ redis_sentinel_endpoints }}"
    master_name: "{{ redis_sentinel_master }}"
    server: "{{ __redis.server }}"
  when: __redis.state not in __probe.paths

- name: Start the repair of a faulty Redis
  ansible.builtin.include_tasks:
    file: repair.yml
    apply:
      tags: [always]
  when: __redis_prepared.fault | default('') != ''

- name: Start Redis and apply its configuration
  celery_platform.stack.redis_live:
    transaction: redis
    server: "{{ __redis.server }}"
    settings: ["{{ __redis.config }}", "{{ __redis.secrets }}"]
    acl: "{{ __redis.acl }}"
    users: "{{ __redis_prepared.users | default({}) }}"
    unit_files: ["{{ __redis.drop_in_file }}"]
    fault: "{{ __redis.fault }}"
  register: __redis_live

- name: Restart the servers that need it
  ansible.builtin.include_tasks: restart.yml
  when: __redis_live.restart | length > 0 or __redis_cache_prepared.fault | default('') != ''

- name: Start the disk guard and the cache
  celery_platform.stack.systemd_units:
    transaction: [redis-cache]
    units:
      - name: "{{ __redis.guard_service }}"
        state: "{{ 'started' if __redis.has_guard else 'absent' }}"
        files: ["{{ __redis_guard_settings }}", "{{ __redis_scripts }}"]
        remove: ["{{ __redis_guard_settings }}"]
      - name: "{{ __redis.cache_service }}"
        state: "{{ 'started' if __redis.has_cache else 'absent' }}"
        # New users apply without a restart, which would empty every application's cache.
        files: "{{ [__redis.cache_config] + __redis.tls_files.values() | list }}"
        remove: "{{ __redis.cache_files }}"
