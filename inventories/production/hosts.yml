---
# Production uses the recommended layout. RabbitMQ (the broker) and Redis (the result backend) run on three hosts and tolerate the
# failure of any one. Workers and beat run on two hosts, and monitoring runs on one.
# Replace the placeholder addresses below; preflight rejects them. Ansible connects as ansible_user, which needs sudo access
# (add -K if sudo asks for a password). A host can be in several groups, and a smaller deployment can omit groups.
# See "Choose the hosts" in docs/how-to/application.md.
all:
  vars:
    ansible_user: admin
  children:
    # A Redis master with two replicas. If the master fails, Sentinel promotes a replica.
    redis:
      hosts:
        data1:
          ansible_host: 203.0.113.21
        data2:
          ansible_host: 203.0.113.22
        data3:
          ansible_host: 203.0.113.23
    redis_sentinel:
      hosts:
        data1:
        data2:
        data3:
    # A three-node cluster. To use Redis as the broker, remove this group and set celery_broker to redis.
    rabbitmq:
      hosts:
        data1:
        data2:
        data3:
    celery_worker:
      hosts:
        app1:
          ansible_host: 203.0.113.31
        app2:
          ansible_host: 203.0.113.32
    # One beat instance is active and the other is on standby.
    celery_beat:
      hosts:
        app1:
        app2:
    # Web servers and other hosts that send tasks. See "Producers" in group_vars/all/main.yml.
    # celery_producer:
    #   hosts:
    #     web1: # add its address, as above
    # Flower, Prometheus, Alertmanager, dashboards, and the reverse proxy in front of them.
    celery_flower:
      hosts:
        ops1:
          ansible_host: 203.0.113.41
    monitoring:
      hosts:
        ops1:
    # Each host in this group gets a TLS certificate.
    pki:
      children:
        redis:
        redis_sentinel:
        rabbitmq:
        celery_worker:
        celery_beat:
        # celery_producer:
        celery_flower:
        monitoring:
