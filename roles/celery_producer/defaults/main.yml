---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Existing systemd services on the host that send tasks, such as `gunicorn.service`. They receive the producer's settings.
celery_producer_units: []
# Whether to restart running producer services when the configuration that they read at startup changes. If false, they keep their old
# settings until you restart them.
celery_producer_restart: true
# Name of the producer user in Redis and RabbitMQ. Defaults to the application name followed by `-producer`.
celery_producer_user: "{{ celery_app_name }}-producer"
# Password of the producer user in Redis and Sentinel, at least 24 characters. Required if Redis is the broker or the result backend. Store
# it in the vault.
# celery_producer_redis_password:
# Password of the producer user in RabbitMQ, at least 24 characters. Required if the broker is RabbitMQ. Store it in the vault.
# celery_producer_rabbitmq_password:
# Broker URL for producers, without a password. Defaults to `celery_app_broker_url`, with `celery_producer_user` as the user if the server
# belongs to this inventory.
celery_producer_broker_url: "{{ __celery_producer.default_broker_url }}"
# Result backend URL for producers, without a password. An empty value disables results. Defaults to the application's backend, with
# `celery_producer_user` as the user if the server belongs to this inventory.
celery_producer_result_backend: "{{ __celery_producer.default_result_backend }}"
# Broker password for producers. For a managed broker, use the password that the provider issued. Defaults to
# `celery_producer_redis_password` or `celery_producer_rabbitmq_password`, or to the application's password if producers use the
# application's broker URL.
celery_producer_broker_password: "{{ celery_app_broker_password if celery_producer_broker_url == celery_app_broker_url
  else celery_producer_rabbitmq_password if __celery_app.uses_rabbitmq else celery_producer_redis_password }}"
# Result backend password for producers. For a managed backend, use the password that the provider issued. Defaults to
# `celery_producer_redis_password`, or to the application's password if producers use the application's backend URL.
celery_producer_result_backend_password: "{{ celery_app_result_backend_password
  if celery_producer_result_backend == celery_app_result_backend else celery_producer_redis_password }}"
# Settings of the runtime package that apply only to producers, as listed in runtime/README.md. They override `celery_app_settings`.
celery_producer_settings: {}
# Secrets to pass as environment variables, such as `SECRET_KEY` or `DATABASE_URL`, in a mapping of names to strings. Only the producer
# services and `celery-producer-exec` receive them. Producers do not inherit `celery_app_secret_environment`.
celery_producer_secret_environment: {}
# Directories to add to the PYTHONPATH of the producer services, in addition to the directory of the runtime package.
celery_producer_python_path: []
