---
celery_producer_redis_password: "{{ vault_celery_producer_redis_password }}"
celery_producer_secret_environment:
  SECRET_KEY: "{{ vault_celery_producer_redis_password[::-1] }} '$\\%n"
celery_producer_units: [web-django.service, web-flask.service, web-fastapi.service]

redis_implementation: "{{ lookup('ansible.builtin.env', 'REDIS_IMPLEMENTATION') or 'redis' }}"
redis_users:
  - {name: shop-cache, purpose: cache, password: "{{ vault_shop_cache_redis_password }}"}
redis_cache_maxmemory: 8mb

# The settings that the quickstart's main.yml suggests for monitoring.
celery_monitor_redis_password: "{{ vault_celery_monitor_redis_password }}"
redis_exporter_password: "{{ vault_redis_exporter_password }}"
monitoring_proxy_users:
  - {name: operator, password: "{{ vault_monitoring_proxy_password }}"}
alertmanager_webhook: ""

# The last tests start containers on the host.
lab_nested: true
