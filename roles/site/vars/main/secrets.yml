---
__site_secret_history: /var/lib/celery-platform/secrets
# The secrets that each role puts on a host, for the action _secret_history. Labels and records are stored on hosts, so keep their names.
#   users     logins that the role's service accepts
#   secrets   other secrets by label; of a list, the first is in use and the others are only accepted
#   client    credentials of the runtime package, of which the passwords count
#   record    the name of the host's record, if it is not the role's name
#   peers     hosts that have held the same secrets
__site_secrets:
  redis:
    users: "{{ site_redis_users }}"
    secrets: {redis_requirepass: "{{ site_redis_passwords }}"}
    peers: "{{ groups['redis'] | default([]) }}"
  redis_sentinel:
    users: "{{ site_redis_users | reject('in', __redis_replication_users) }}"
    secrets: {redis_requirepass: "{{ site_redis_passwords }}"}
    peers: "{{ groups['redis_sentinel'] | default([]) }}"
  rabbitmq:
    users: "{{ site_rabbitmq_users }}"
    secrets: {rabbitmq_cookie: "{{ rabbitmq_cookie }}"}
    peers: "{{ groups['rabbitmq'] | default([]) }}"
  celery_app:
    record: celery_app-{{ celery_app_name }}
    client: "{{ __celery_app_runtime_secrets }}"
    secrets: {celery_app_encryption_keys: "{{ celery_app_encryption_keys }}"}
    peers: "{{ site_app_hosts }}"
  celery_producer:
    record: celery_producer-{{ celery_app_name }}
    client: "{{ __celery_producer_secrets }}"
    secrets: {celery_app_encryption_keys: "{{ celery_app_encryption_keys }}"}
    peers: "{{ groups['celery_producer'] | default([]) }}"
  celery_monitor:
    client: "{{ query('celery_platform.stack.for_applications', 'site_monitor_credentials') | first | default({}) }}"
  celery_flower:
    users: "{{ celery_flower_users }}"
    peers: "{{ groups['celery_flower'] | default([]) }}"
  monitoring_proxy:
    users: "{{ monitoring_proxy_users }}"
    peers: "{{ groups['monitoring'] | default([]) + groups['celery_flower'] | default([]) }}"
  exporters:
    users: "{{ [__exporters_redis_user] | select if __exporters_has_redis or __exporters_has_sentinel else [] }}"
