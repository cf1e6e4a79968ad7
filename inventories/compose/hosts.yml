---
# `make compose` runs an application and its broker in containers on this machine. Each entry describes a Compose service.
# Ansible does not connect to these hosts.
all:
  children:
    redis:
      hosts:
        results:
          ansible_host: redis
    rabbitmq:
      hosts:
        tasks:
          ansible_host: rabbitmq
    celery_worker:
      hosts:
        application:
          ansible_host: worker
    celery_beat:
      hosts:
        application:
