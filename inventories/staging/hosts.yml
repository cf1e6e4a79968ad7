---
# Staging uses the production groups and settings, with one application host. Other differences are in group_vars/all/overrides.yml.
# Replace the placeholder addresses below; preflight rejects them. Ansible connects as ansible_user, which needs sudo access
# (add -K if sudo asks for a password).
all:
  vars:
    ansible_user: admin
  children:
    redis:
      hosts:
        data1:
          ansible_host: 198.51.100.21
        data2:
          ansible_host: 198.51.100.22
        data3:
          ansible_host: 198.51.100.23
    redis_sentinel:
      hosts:
        data1:
        data2:
        data3:
    rabbitmq:
      hosts:
        data1:
        data2:
        data3:
    celery_worker:
      hosts:
        app1:
          ansible_host: 198.51.100.31
    celery_beat:
      hosts:
        app1:
    celery_flower:
      hosts:
        ops1:
          ansible_host: 198.51.100.41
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
        celery_flower:
        monitoring:
