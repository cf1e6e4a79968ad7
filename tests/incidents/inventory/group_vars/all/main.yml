---
# Optional accounts and services are left out, because the runbooks must work without them.
pki_ca_passphrase: "{{ vault_pki_ca_passphrase }}"
redis_requirepass: "{{ vault_redis_requirepass }}"
redis_tls: true
redis_maxmemory: 64mb
rabbitmq_cookie: "{{ vault_rabbitmq_cookie }}"
rabbitmq_administrator_password: "{{ vault_rabbitmq_administrator_password }}"
rabbitmq_minimum_nodes: 1
rabbitmq_tls: true

celery_app_application: shop:app
celery_app_queues: [critical, batch]
celery_app_default_queue: critical
celery_worker_list:
  - {name: critical, queues: [critical], concurrency: 2}
  - {name: batch, queues: [batch], concurrency: 1}
