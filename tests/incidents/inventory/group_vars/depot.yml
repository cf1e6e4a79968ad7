---
celery_app_name: depot
celery_broker: rabbitmq
celery_app_redis_password: "{{ vault_depot_redis_password }}"
celery_app_rabbitmq_password: "{{ vault_depot_rabbitmq_password }}"
