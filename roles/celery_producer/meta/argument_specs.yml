---
argument_specs:
  main:
    short_description: Configures a host's services to send the application's tasks
    description:
      - Lets web servers, cron jobs and other services send tasks and read results, as a broker user with only those permissions. A
        systemd drop-in supplies the settings, secrets and certificate, and Celery loads the settings through CELERY_LOADER.
    options:
      celery_producer_units:
        description: >-
          Existing systemd services on the host that send tasks, such as C(gunicorn.service). They receive the producer's settings.
        type: list
        elements: str
        default: []
      celery_producer_restart:
        description: >-
          Whether to restart running producer services when the configuration that they read at startup changes. If false, they keep their
          old settings until you restart them.
        type: bool
        default: true
      celery_producer_user:
        description: Name of the producer user in Redis and RabbitMQ. Defaults to the application name followed by C(-producer).
        type: str
      celery_producer_redis_password:
        description: >-
          Password of the producer user in Redis and Sentinel, at least 24 characters. Required if Redis is the broker or the result
          backend. Store it in the vault.
        type: str
      celery_producer_rabbitmq_password:
        description: >-
          Password of the producer user in RabbitMQ, at least 24 characters. Required if the broker is RabbitMQ. Store it in the vault.
        type: str
      celery_producer_broker_url:
        description: >-
          Broker URL for producers, without a password. Defaults to C(celery_app_broker_url), with C(celery_producer_user) as the user if
          the server belongs to this inventory.
        type: str
      celery_producer_broker_password:
        description: >-
          Broker password for producers. For a managed broker, use the password that the provider issued. Defaults to
          C(celery_producer_redis_password) or C(celery_producer_rabbitmq_password), or to the application's password if producers use the
          application's broker URL.
        type: str
      celery_producer_result_backend:
        description: >-
          Result backend URL for producers, without a password. An empty value disables results. Defaults to the application's backend, with
          C(celery_producer_user) as the user if the server belongs to this inventory.
        type: str
      celery_producer_result_backend_password:
        description: >-
          Result backend password for producers. For a managed backend, use the password that the provider issued. Defaults to
          C(celery_producer_redis_password), or to the application's password if producers use the application's backend URL.
        type: str
      celery_producer_settings:
        description: >-
          Settings of the runtime package that apply only to producers, as listed in runtime/README.md. They override
          C(celery_app_settings).
        type: dict
        default: {}
      celery_producer_secret_environment:
        description: >-
          Secrets to pass as environment variables, such as C(SECRET_KEY) or C(DATABASE_URL), in a mapping of names to strings. Only the
          producer services and C(celery-producer-exec) receive them. Producers do not inherit C(celery_app_secret_environment).
        type: dict
        default: {}
      celery_producer_python_path:
        description: Directories to add to the PYTHONPATH of the producer services, in addition to the directory of the runtime package.
        type: list
        elements: str
        default: []
