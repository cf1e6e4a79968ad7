---
argument_specs:
  main:
    short_description: Installs the shared environment of Flower and the Celery exporter
    description:
      - Sets up the system user, virtual environment, settings, credentials and sandbox that Flower and the Celery exporter share. The
        application itself is not installed.
    options:
      celery_monitor_user:
        description: Name of the monitoring user in Redis and RabbitMQ.
        type: str
        default: monitoring
      celery_monitor_redis_password:
        description: >-
          Password of the monitoring user in Redis and Sentinel, at least 24 characters. Required if the broker is Redis. Store it in the
          vault.
        type: str
      celery_monitor_rabbitmq_password:
        description: >-
          Password of the monitoring user in RabbitMQ, at least 24 characters. Required if the broker is RabbitMQ. Store it in the vault.
        type: str
      celery_monitor_broker_url:
        description: >-
          Broker URL for monitoring, without a password. Defaults to C(celery_app_broker_url), with C(celery_monitor_user) as the user if
          the server belongs to this inventory.
        type: str
      celery_monitor_broker_password:
        description: >-
          Broker password for monitoring. For a managed broker, use the password that the provider issued. Defaults to
          C(celery_monitor_redis_password) or C(celery_monitor_rabbitmq_password), depending on the broker.
        type: str
