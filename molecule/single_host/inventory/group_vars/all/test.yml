---
celery_broker: rabbitmq
rabbitmq_minimum_nodes: 1
# On one host, TLS is off by default.
rabbitmq_tls: true
redis_tls: true
