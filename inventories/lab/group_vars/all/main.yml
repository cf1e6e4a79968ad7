---
# Certificates are signed by the private CA in pki/, which git ignores.
pki_ca_passphrase: "{{ vault_pki_ca_passphrase }}"

# Redis: a master, two replicas and three Sentinels on the same hosts.
redis_requirepass: "{{ vault_redis_requirepass }}"
redis_replication_password: "{{ vault_redis_replication_password }}"
redis_sentinel_password: "{{ vault_redis_sentinel_password }}"
redis_exporter_password: "{{ vault_redis_exporter_password }}"
redis_operator_password: "{{ vault_redis_operator_password }}"

# RabbitMQ: a cluster of three nodes, on the same hosts as Redis.
rabbitmq_cookie: "{{ vault_rabbitmq_cookie }}"
rabbitmq_administrator_password: "{{ vault_rabbitmq_administrator_password }}"

# Drop all incoming traffic except SSH and the connections that the services declare.
firewall_state: present

# Flower and the Celery exporter connect to the broker as a restricted monitoring user. Flower, Prometheus and Alertmanager
# are served at https://ops1/. All sources are allowed because the lab network is private to this machine.
celery_monitor_redis_password: "{{ vault_celery_monitor_redis_password }}"
celery_monitor_rabbitmq_password: "{{ vault_celery_monitor_rabbitmq_password }}"
monitoring_proxy_users:
  - name: operator
    password: "{{ vault_monitoring_proxy_password }}"
monitoring_proxy_sources: [everywhere]
# Alerts appear in Alertmanager, but no notifications are sent.
alertmanager_webhook: ""

# The application: the example that comes with this project.
celery_app_name: orders
celery_app_source: examples/orders
celery_app_application: orders.app:app
# The broker: redis or rabbitmq.
celery_broker: redis
celery_app_rabbitmq_password: "{{ vault_celery_app_rabbitmq_password }}"
celery_app_redis_password: "{{ vault_celery_app_redis_password }}"
celery_app_settings:
  # Encrypt task arguments and results, so that only the application's processes can read them.
  encryption: "on"
  # Runs of this task never overlap, on any host.
  concurrency_limits:
    orders.tasks.reconcile_accounts: 1
celery_app_encryption_keys: "{{ vault_celery_app_encryption_keys }}"
celery_app_queues: [critical, default, batch]
# These priorities are for Redis, where 0 is the highest. RabbitMQ delivers higher numbers first, so reverse them there.
celery_app_routes:
  orders.tasks.process_payment: {queue: critical, priority: 0}
  orders.tasks.send_email: {queue: critical, priority: 3}
  orders.tasks.batch_*: {queue: batch}

# One worker per queue, so that a busy queue cannot delay the others.
celery_worker_list:
  - name: critical
    queues: [critical]
    concurrency: 2
  - name: default
    queues: [default]
    concurrency: 2
  - name: batch
    queues: [batch]
    concurrency: 1
