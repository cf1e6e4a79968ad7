---
# The broker: redis or rabbitmq. RabbitMQ starts only if it is selected. Redis always starts, because it stores the results.
celery_broker: redis

redis_requirepass: "{{ vault_redis_requirepass }}"
rabbitmq_administrator_password: "{{ vault_rabbitmq_administrator_password }}"
# The Erlang cookie, with which cluster nodes authenticate each other. It is required even for a single node.
rabbitmq_cookie: "{{ vault_rabbitmq_cookie }}"
rabbitmq_minimum_nodes: 1
# TLS is off because traffic between the containers never leaves this machine.
redis_tls: false
rabbitmq_tls: false
redis_bind: ["*"]
rabbitmq_bind: ["::"]
redis_maxmemory: 256mb

# The application: the example that comes with this project.
celery_app_name: orders
celery_app_source: examples/orders
celery_app_application: orders.app:app
celery_app_redis_password: "{{ vault_celery_app_redis_password }}"
celery_app_rabbitmq_password: "{{ vault_celery_app_rabbitmq_password }}"
celery_app_queues: [critical, default, batch]
# These priorities are for Redis, where 0 is the highest. RabbitMQ delivers higher numbers first, so reverse them there.
celery_app_routes:
  orders.tasks.process_payment: {queue: critical, priority: 0}
  orders.tasks.send_email: {queue: critical, priority: 3}
  orders.tasks.batch_*: {queue: batch}

# Each worker is a Compose service. compose_replicas sets the number of containers.
celery_worker_list:
  - name: worker
    queues: [critical, default, batch]
    concurrency: 2
    memory_max: 512M
    cpu_quota: 100%

# To add Flower and Prometheus, run `make compose ARGS="-e compose_monitoring=true"`.
celery_monitor_redis_password: "{{ vault_celery_monitor_redis_password }}"
celery_monitor_rabbitmq_password: "{{ vault_celery_monitor_rabbitmq_password }}"
monitoring_proxy_users:
  - {name: operator, password: "{{ vault_monitoring_proxy_password }}"}
