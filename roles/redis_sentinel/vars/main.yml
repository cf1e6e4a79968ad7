---
__redis_sentinel_service: "{{ site_redis_sentinel }}.service"
__redis_sentinel_drop_in_file: /etc/systemd/system/{{ __redis_sentinel_service }}.d/celery-platform.conf
__redis_sentinel_config: "{{ site_redis_etc }}/celery-platform-sentinel.conf"
__redis_sentinel_secrets: "{{ site_redis_etc }}/celery-platform-sentinel-secrets.conf"
__redis_sentinel_acl: "{{ site_redis_etc }}/sentinel-users.acl"
# What Sentinel itself writes: the master, the replicas and the other Sentinels.
__redis_sentinel_state: "{{ site_redis_data }}/sentinel-state.conf"
__redis_sentinel_state_of_other: /var/lib/{{ site_redis_other }}/sentinel-state.conf
# --- Rules for users, measured with an empty ACL LOG ---
__redis_sentinel_purposes:
  # Asks who the master is (redis-py: SENTINEL MASTERS).
  application: &asker -@all +sentinel|masters +sentinel|get-master-addr-by-name +sentinel|replicas +sentinel|sentinels
  producer: *asker
  cache: *asker
  monitoring: *asker
  # What Sentinels ask of each other.
  sentinel: resetchannels &__sentinel__:hello -@all +ping +publish +client|setname +sentinel|is-master-down-by-addr
  exporter: &reader >-
    -@all +info +role +sentinel|masters +sentinel|master +sentinel|replicas +sentinel|slaves +sentinel|sentinels
    +sentinel|get-master-addr-by-name +sentinel|ckquorum
  operator: "{{ __redis_sentinel_reader }} +sentinel|failover +sentinel|reset +client|list +acl|log +acl|whoami"
__redis_sentinel_reader: *reader
__redis_sentinel_local_address: "{{ redis_sentinel_bind | celery_platform.stack.local_address }}"
# What it must be restarted for.
__redis_sentinel_fingerprint: "{{ [redis_sentinel_bind, redis_sentinel_port | int, site_redis_tls_files] | to_json | hash('sha1') }}"
# How our modules reach it.
__redis_sentinel_server:
  address: "{{ __redis_sentinel_local_address }}"
  port: "{{ redis_sentinel_port }}"
  service: "{{ __redis_sentinel_service }}"
  user: "{{ redis_implementation }}"
  passwords: "{{ site_redis_passwords }}"
  tls: "{{ site_redis_tls_files }}"
__redis_sentinel_ports: "{{ 'redis_sentinel' | celery_platform.stack.ports_of_group('redis_sentinel_port', 26379, groups, hostvars) }}"
