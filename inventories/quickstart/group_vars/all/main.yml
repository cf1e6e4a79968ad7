---
# Redis: reachable from this host only.
redis_requirepass: "{{ vault_redis_requirepass }}"
# The password of the read-only `operator` user, which the runbooks use.
redis_operator_password: "{{ vault_redis_operator_password | default('') }}"

# To enable `celery-stack backup`, list the age or SSH public keys to encrypt backups for. See docs/runbooks/SaveAndRestore.md.
# redis_backup_recipients: [ssh-ed25519 AAAA…]

# On a shared network, drop all incoming traffic except SSH and the connections that the services declare.
# firewall_state: present

# The application: the example that comes with this project.
celery_app_name: orders
celery_app_source: examples/orders
celery_app_application: orders.app:app
celery_app_redis_password: "{{ vault_celery_app_redis_password }}"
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

# To enable Flower and monitoring, uncomment their groups in hosts.yml and the lines below.
# Then run `celery-stack secrets`.
# celery_monitor_redis_password: "{{ vault_celery_monitor_redis_password }}"
# redis_exporter_password: "{{ vault_redis_exporter_password }}"
# monitoring_proxy_users:
#   - {name: operator, password: "{{ vault_monitoring_proxy_password }}"}
# alertmanager_webhook: ""   # a webhook URL, or "" to disable notifications
