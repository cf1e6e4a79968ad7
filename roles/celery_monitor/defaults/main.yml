---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Name of the monitoring user in Redis and RabbitMQ.
celery_monitor_user: monitoring
# Password of the monitoring user in Redis and Sentinel, at least 24 characters. Required if the broker is Redis. Store it in the vault.
# celery_monitor_redis_password:
# Password of the monitoring user in RabbitMQ, at least 24 characters. Required if the broker is RabbitMQ. Store it in the vault.
# celery_monitor_rabbitmq_password:
# Broker URL for monitoring, without a password. Defaults to `celery_app_broker_url`, with `celery_monitor_user` as the user if the server
# belongs to this inventory.
celery_monitor_broker_url: "{{ __celery_monitor.default_broker_url }}"
# Broker password for monitoring. For a managed broker, use the password that the provider issued. Defaults to
# `celery_monitor_redis_password` or `celery_monitor_rabbitmq_password`, depending on the broker.
celery_monitor_broker_password: "{{ celery_app_broker_password if celery_monitor_broker_url == celery_app_broker_url
  else celery_monitor_rabbitmq_password if celery_broker == 'rabbitmq' else celery_monitor_redis_password }}"
