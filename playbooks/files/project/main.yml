---
# docs/reference/settings.md in the collection lists all settings.
redis_requirepass: "{{ vault_redis_requirepass }}"
# The password of the read-only `operator` user, which the runbooks use.
redis_operator_password: "{{ vault_redis_operator_password }}"

# The example application that comes with the collection. Replace it with your own: celery_app_source is a directory or wheel, relative to
# the directory of ansible.cfg, or a Git URL. celery_app_application is the argument of `celery -A`.
celery_app_name: orders
celery_app_source: examples/orders
celery_app_application: orders.app:app
celery_app_redis_password: "{{ vault_celery_app_redis_password }}"
celery_app_queues: [critical, default, batch]
celery_worker_list:
  - name: default
    queues: [critical, default, batch]

# On a shared network, drop all incoming traffic except SSH and the connections that the services declare.
# firewall_state: present

# To enable backups, list the age or SSH public keys to encrypt them for. See docs/runbooks/SaveAndRestore.md.
# redis_backup_recipients: [ssh-ed25519 AAAA…]
