---
# All services on one Debian host. Replace the placeholder address; preflight rejects it. Ansible connects as ansible_user, which needs
# sudo access (add -K if sudo asks for a password). For more hosts, see "Choose the hosts" in docs/how-to/application.md.
all:
  vars:
    ansible_user: admin
  children:
    redis:
      hosts:
        app1:
          ansible_host: 203.0.113.11
    celery_worker:
      hosts:
        app1:
