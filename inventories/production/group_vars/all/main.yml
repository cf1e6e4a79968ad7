---
# The settings that you are most likely to change. docs/reference/settings.md lists all settings and their defaults.
# Secrets belong in the encrypted vault.yml. vault.yml.example lists their names.

# --- The application ------------------------------------------------------------------------------------------
celery_app_name: shop
# A local directory (../shop), a wheel, or a git repository (git+https://host/path@version, or git+ssh://git@host/path@version).
celery_app_source: git+https://git.example.org/shop.git@v1.4.2
# Relative to the source. It must pin every version, as pip freeze and pip-compile do, and include celery[redis].
celery_app_requirements: requirements.txt
# The value that you pass to `celery -A`.
celery_app_application: shop.celery:app
# Debian packages that the application needs.
# celery_app_packages: [libpq5]
# Environment variables. Every user on the host can read them.
# celery_app_environment:
#   DJANGO_SETTINGS_MODULE: shop.settings
# Secrets passed as files in $CREDENTIALS_DIRECTORY. Only the application's services can read them.
# celery_app_credentials:
#   database_password: "{{ vault_shop_database_password }}"
# Secrets passed as environment variables. Only the application's services receive them.
# celery_app_secret_environment:
#   SECRET_KEY: "{{ vault_shop_secret_key }}"
# Writable directories in addition to the state directory /var/lib/celery/shop ($HOME), and sandbox exceptions.
# See roles/celery_app/README.md.
# celery_app_writable_paths: [/srv/shop/uploads]
# celery_app_sandbox_allow: [jit]

# Queues and task routes. Tasks without a route go to celery_app_default_queue.
celery_app_queues: [critical, default, batch]
celery_app_default_queue: default
celery_app_routes:
  shop.payments.*: {queue: critical}
  shop.reports.*: {queue: batch}

# Times are in seconds. The soft time limit raises an exception in the task, and the hard limit kills it.
# A value set here overrides the application's configuration. The defaults below apply if neither sets a value.
# celery_app_soft_time_limit: 600
# celery_app_time_limit: 900
# celery_app_result_expires: 86400
# celery_app_timezone: UTC

# Encrypt task arguments and results (see docs/how-to/operations.md). To generate a key, uncomment the lines below
# and run `celery-stack secrets`.
# celery_app_settings: {encryption: "on"}
# celery_app_encryption_keys: "{{ vault_celery_app_encryption_keys }}"

# --- Workers on every host in the celery_worker group (override per host in host_vars/) -------------------------
celery_worker_list:
  - name: critical
    queues: [critical]
    concurrency: 4
  - name: default
    queues: [default]
    concurrency: 4
    max_memory_per_child: 400
  - name: batch
    queues: [batch]
    concurrency: 1
    soft_time_limit: 3000
    time_limit: 3300
    memory_max: 2G

# --- The broker -------------------------------------------------------------------------------------------------
# The broker: rabbitmq or redis. See docs/reference/promises.md for the guarantees of each.
celery_broker: rabbitmq
# The RabbitMQ and Redis users are named after the application, and can access only its queues and keys.
celery_app_rabbitmq_password: "{{ vault_celery_app_rabbitmq_password }}"
celery_app_redis_password: "{{ vault_celery_app_redis_password }}"

# --- RabbitMQ ---------------------------------------------------------------------------------------------------
rabbitmq_cookie: "{{ vault_rabbitmq_cookie }}"
# The administrator's password, for manual use.
rabbitmq_administrator_password: "{{ vault_rabbitmq_administrator_password }}"

# --- Redis ------------------------------------------------------------------------------------------------------
# The administrator's password, for manual use.
redis_requirepass: "{{ vault_redis_requirepass }}"
# Passwords of least-privilege users. Replicas and Sentinels need theirs if Redis runs on several hosts, and the exporter needs
# its password if the monitoring group has a host. Define additional users in redis_users.
redis_replication_password: "{{ vault_redis_replication_password }}"
redis_sentinel_password: "{{ vault_redis_sentinel_password }}"
redis_exporter_password: "{{ vault_redis_exporter_password }}"
# The password of the read-only `operator` user, which the runbooks use.
redis_operator_password: "{{ vault_redis_operator_password }}"
# Defaults to half of the host's memory. At this limit, Redis rejects new data and does not evict keys.
# redis_maxmemory: 4gb

# --- Backups ----------------------------------------------------------------------------------------------------
# `celery-stack backup` encrypts backups for these age or SSH public keys. Set it to [] to run without backups.
# Run it daily, as docs/runbooks/SaveAndRestore.md describes: `celery-stack status` fails and an alert fires after 26 hours without a
# backup.
redis_backup_recipients: [ssh-ed25519 PASTE-YOUR-PUBLIC-KEY backup@example.org]
# The private key on the controller. Only `celery-stack restore` needs it.
# redis_backup_identity: ~/.ssh/id_ed25519
# redis_backup_max_age: 93600

# --- Producers: your services that send tasks, on the hosts in the celery_producer group ------------------------
# Producers have separate passwords. Uncomment the two below and run `celery-stack secrets`.
# celery_producer_units: [gunicorn.service]
# celery_producer_rabbitmq_password: "{{ vault_celery_producer_rabbitmq_password }}"
# celery_producer_redis_password: "{{ vault_celery_producer_redis_password }}"

# --- Flower and monitoring --------------------------------------------------------------------------------------
# A Slack-compatible webhook URL that receives alerts. Set it to "" to disable webhook notifications.
alertmanager_webhook: "{{ vault_alertmanager_webhook }}"
# For email, PagerDuty and other Alertmanager receivers, see roles/alertmanager/README.md.
# alertmanager_receivers: {email_configs: [{to: oncall@example.org}]}
# An external dead man's switch, which notifies you if Alertmanager stops sending heartbeats.
# alertmanager_watchdog_url: "{{ vault_alertmanager_watchdog_url }}"
celery_monitor_redis_password: "{{ vault_celery_monitor_redis_password }}"
celery_monitor_rabbitmq_password: "{{ vault_celery_monitor_rabbitmq_password }}"
# Users who can log in to the monitoring pages over HTTPS, and the allowed sources: groups, hosts, networks or `everywhere`.
monitoring_proxy_users:
  - name: operator
    password: "{{ vault_monitoring_proxy_password }}"
monitoring_proxy_sources: [192.0.2.0/24]
# To add a DNS name to the proxy's certificate, set pki_names: [celery.…] in host_vars/ops1.yml.

# --- Firewall ---------------------------------------------------------------------------------------------------
# Drop all incoming traffic except SSH and the connections declared by the roles (<role>_flows) or in firewall_flows.
firewall_state: present
# Networks that can connect with SSH. They must include the controller's address. By default, SSH is allowed from anywhere.
# firewall_ssh_sources: [192.0.2.0/24]
# Connections to your other services, such as web servers.
# firewall_flows:
#   - {name: web, port: 80, from: [everywhere], to: [celery_producer]}
#   - {name: web, port: 443, from: [everywhere], to: [celery_producer]}

# --- Hosts without internet access ------------------------------------------------------------------------------
# Install Debian and Python packages through a proxy or from mirrors:
# packages_proxy: http://proxy.example.org:3128
# packages_sources: [deb https://mirror.example.org/debian trixie main]
# celery_app_build_environment:
#   HTTPS_PROXY: http://proxy.example.org:3128
#   PIP_INDEX_URL: https://mirror.example.org/simple
# Send alerts through a proxy:
# alertmanager_proxy: http://proxy.example.org:3128
# For air-gapped hosts, run `celery-stack -e <name> vendor` before `celery-stack deploy` to download them on the controller (see
# roles/packages):
# packages_vendor: true
# celery_app_vendor: true

# --- Certificates -----------------------------------------------------------------------------------------------
# A private CA in this inventory's pki/ directory signs a certificate for every host in the pki group. This passphrase
# encrypts the CA's key. Commit or back up the directory together with the vault.
pki_ca_passphrase: "{{ vault_pki_ca_passphrase }}"
# Alternatively, use certificates that are already installed on the hosts:
# pki_private_ca: false
# pki_ca_file: /etc/ipa/ca.crt
# pki_certificate_file: /etc/ssl/certs/host.crt
# pki_key_file: /etc/ssl/private/host.key
