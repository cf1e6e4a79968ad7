---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Address or DNS name of the host for traffic between hosts, such as its address in a private network. Listeners, certificates, firewall
# rules and scrape targets default to it. Defaults to `ansible_host`, or else the inventory host name.
site_internal_address: "{{ ansible_host | default(inventory_hostname) }}"
# Whether to accept untested operating system releases with a warning. These are Ubuntu 24.04, 26.04 and, for roles that work with its older
# packages, Ubuntu 22.04. There, workers and beat need Python 3.11 or later in both `ansible_python_interpreter` and `celery_app_python`.
site_allow_untested_releases: false
# Existing services that a run is allowed to take over although Celery Platform did not set them up: `redis`, `redis_sentinel`, `rabbitmq`,
# `nginx`, `prometheus`, `alertmanager`, `exporters`. Set this per host, for the first run.
site_takeover: []
# Hosts that a run may take from another deployment. They get this deployment's ID and services. Set this for one run, not in the inventory.
site_move_hosts: []
# The ID of the deployment that this inventory describes, if its hosts do not recognise the inventory. It has no effect unless a host in the
# groups already has this ID.
site_confirm_deployment: ""
# Whether hosts keep the release that they run (`celery-stack deploy --keep-release`). Settings are deployed, and no deploy command runs. A
# new host copies the release of the other hosts.
site_keep_release: false
# Applications whose waiting tasks, dead letters and results a run may make unreachable or unreadable (`celery-stack deploy --abandon
# orders`). The data is not deleted. Set this for one run, not in the inventory.
site_abandon_data: []
# Whether to continue without the data that a broker has lost (`celery-stack deploy --accept-data-loss`). Set this for one run, not in the
# inventory.
site_accept_data_loss: false
# Whether the controller loses its files after the run. New secrets, CA keys and backups must then be saved elsewhere before hosts rely on
# them. True by default in a CI or AWX job.
site_disposable_controller: "{{ lookup('celery_platform.stack._runs_in_job') }}"
# Arguments of a command that saves an edited vault outside a disposable controller, for example by pushing it. The file's path is in the
# environment variable `VAULT_FILE`. Without a command, the run stops until the file is pushed.
site_vault_save_command: []
# Whether a run may bring back passwords and keys that the hosts have replaced or revoked. Set this for one run, not in the inventory.
site_reuse_secrets: false
# Maps each new password to the password that it replaces during a rotation. `celery-stack rotate` adds this variable to the vault and
# removes it afterwards.
site_previous_secrets: {}
# Roles of the host, in the order in which their settings are validated. Computed from the host's groups. A host alias has only the roles of
# its application.
site_roles: "{{ __site.roles }}"
# Additional names and addresses that the host's certificate must include. Collected from the host's roles.
site_certificate_names: "{{ redis_certificate_names + rabbitmq_certificate_names + exporters_certificate_names }}"
# Prometheus scrape targets. Collected from the roles of all hosts.
site_targets: "{{ prometheus_targets + alertmanager_targets + exporters_targets + rabbitmq_targets }}"
# Inbound connections that the firewall allows, keyed by the variable that declares them. Collected from the roles of all hosts.
site_flows:
  firewall_flows: "{{ firewall_flows }}"
  redis_flows: "{{ redis_flows }}"
  redis_sentinel_flows: "{{ redis_sentinel_flows }}"
  rabbitmq_flows: "{{ rabbitmq_flows }}"
  exporters_flows: "{{ exporters_flows }}"
  monitoring_proxy_flows: "{{ monitoring_proxy_flows }}"
# The password of the old broker.
migrate_broker_password: "" # noqa: var-naming[no-role-prefix]
# The `global_keyprefix` in the old `broker_transport_options`.
migrate_key_prefix: "" # noqa: var-naming[no-role-prefix]
# The text before `celery-task-meta-` in the old result keys. The dry run lists the prefixes that it finds.
migrate_result_key_prefix: "" # noqa: var-naming[no-role-prefix]
# The old workers and beat, as systemd units or as `supervisor:NAME` for a supervisord program or group. Each is stopped on every host that
# has it. By default, the services are selected from the running processes.
migrate_units: [] # noqa: var-naming[no-role-prefix]
# Services that look like the old deployment but belong to another one, by their names in the dry run.
migrate_ignore_units: [] # noqa: var-naming[no-role-prefix]
# Seconds to wait for the old workers' running tasks. After that the migration fails, and the tasks continue.
migrate_stop_timeout: 3600 # noqa: var-naming[no-role-prefix]
# The task queues of an old RabbitMQ broker. Required unless it runs on the first worker host, because AMQP cannot list queues.
migrate_queues: [] # noqa: var-naming[no-role-prefix]
# Queues of other applications in the old database or vhost.
migrate_ignore_queues: [] # noqa: var-naming[no-role-prefix]
# The number of other applications' workers that share the old Redis database and key prefix.
migrate_other_workers: 0 # noqa: var-naming[no-role-prefix]
# Seconds to keep forwarding the tasks of old producers, and returning their results.
migrate_follow: 0 # noqa: var-naming[no-role-prefix]
# The application to migrate. Required if the inventory has several.
migrate_application: "" # noqa: var-naming[no-role-prefix]
# Whether to migrate (`celery-stack migrate --yes`) instead of doing a dry run. Set this for one run, not in the inventory.
migrate_sure: false # noqa: var-naming[no-role-prefix]
# The password of the old result backend. Defaults to the password of an old Redis broker.
migrate_result_backend_password: # noqa: var-naming[no-role-prefix]
  "{{ migrate_broker_password if migrate_broker_url | default('') is match('redis') else '' }}"
# The old broker, without its password. Required for a migration. For Sentinel, give the master's address. `rediss://` and `amqps://` use
# the host's CA certificates, and no client certificate.
# migrate_broker_url:
# The old Redis result backend, without its password. Required for a migration. An empty string leaves the results behind, and unfinished
# chords then never complete.
# migrate_result_backend:
