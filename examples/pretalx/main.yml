---
# Written by: celery-stack init --source 'pretalx[postgres]==2026.2.1 gunicorn'
# The lines marked "added" were written by hand. In an inventory, this file and vault.yml.example belong in group_vars/all/.
celery_app_name: pretalx
celery_app_source: pretalx[postgres]==2026.2.1 gunicorn
celery_app_application: pretalx.celery_app:app
celery_app_environment:
  DJANGO_SETTINGS_MODULE: pretalx.settings
  PRETALX_FILESYSTEM_MEDIA: /var/lib/celery/pretalx/media
  PRETALX_FILESYSTEM_STATIC: /var/lib/celery/pretalx/static
  PRETALX_DATA_DIR: /var/lib/celery/pretalx
  PRETALX_FILESYSTEM_LOGS: /var/lib/celery/pretalx/logs
  PRETALX_CELERY_BACKEND: '{{ celery_app_result_backend }}'
  PRETALX_DB_TYPE: postgresql # added
  PRETALX_DB_NAME: pretalx # added
  PRETALX_SITE_URL: http://localhost:8345 # added
celery_app_queues: [celery]
celery_app_default_queue: celery
celery_worker_list:
  - name: default
    queues: [celery]
celery_app_deploy_commands:
  - python -m pretalx migrate --noinput
  - python -m pretalx rebuild # added
  # yamllint disable-line rule:line-length
  - python -c "import django; django.setup(); from pretalx.common.models import GlobalSettings as G; G().settings.update_check_enabled = False" # added
celery_app_after: [postgresql.service] # added
celery_app_companions: # added
  - {name: web, command: "gunicorn pretalx.wsgi --bind 127.0.0.1:8345"} # added
  - {name: periodic, command: python -m pretalx runperiodic, schedule: "*:0/15"} # added
celery_app_broker_url_variables: [PRETALX_CELERY_BROKER]
celery_app_secret_environment:
  PRETALX_REDIS: redis://pretalx-cache:{{ vault_pretalx_cache_password }}@127.0.0.1:6380/0
redis_cache_maxmemory: 256mb
redis_users:
  - {name: pretalx-cache, purpose: cache, prefix: '', password: '{{ vault_pretalx_cache_password }}'}

# docs/reference/settings.md in the collection lists all settings.
redis_requirepass: "{{ vault_redis_requirepass }}"
# The password of the read-only `operator` user, which the runbooks use.
redis_operator_password: "{{ vault_redis_operator_password }}"

celery_app_redis_password: "{{ vault_celery_app_redis_password }}"

# On a shared network, drop all incoming traffic except SSH and the connections that the services declare.
# firewall_state: present

# To enable backups, list the age or SSH public keys to encrypt them for. See docs/runbooks/SaveAndRestore.md.
# redis_backup_recipients: [ssh-ed25519 AAAA…]
