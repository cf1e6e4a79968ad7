---
firewall_state: present
redis_requirepass: "{{ vault_redis_requirepass }}"
redis_exporter_password: "{{ vault_redis_exporter_password }}"
rabbitmq_cookie: "{{ vault_rabbitmq_cookie }}"
rabbitmq_administrator_password: "{{ vault_rabbitmq_administrator_password }}"
rabbitmq_minimum_nodes: 1
celery_monitor_redis_password: "{{ vault_celery_monitor_redis_password }}"
celery_monitor_rabbitmq_password: "{{ vault_celery_monitor_rabbitmq_password }}"
monitoring_proxy_users:
  - {name: operator, password: "{{ vault_monitoring_proxy_password }}"}
alertmanager_webhook: ""

celery_app_name: "{{ inventory_hostname }}"
celery_app_source: "{{ inventory_dir | dirname }}/application"
celery_app_build_directory: "{{ inventory_dir | dirname }}/build"
celery_app_application: probes:app
celery_app_redis_password: "{{ vault_native_redis_password if inventory_hostname == 'native' else vault_boxed_redis_password }}"
celery_app_writable_paths: ["/srv/runs/{{ inventory_hostname }}"]
celery_app_environment:
  RUNS: /srv/runs/{{ inventory_hostname }}/log
celery_worker_list:
  - {name: default, queues: [default], concurrency: 1, memory_max: 256M}
# An emulated processor on a busy machine can stall for longer than the defaults allow.
celery_worker_watchdog: 600
celery_beat_watchdog: 600
