---
# What is made of the variables of several roles. The other files here are links to the roles' defaults.
# The host's address for traffic between hosts.
site_internal_address: "{{ ansible_host | default(inventory_hostname) }}"
# Whether hosts may have releases that no test has run on (vars/main/releases.yml). They are taken with a warning.
site_allow_untested_releases: false
# Services that are in use on a host and that a run may take over (vars/main/ownership.yml).
site_takeover: []
# Hosts that a run may take from another deployment. Set it for one run.
site_move_hosts: []
# The ID of the deployment that this inventory describes, if its hosts do not recognise the inventory.
site_confirm_deployment: ""
# Whether hosts keep the release that they run. Settings are deployed, but celery_app_source is not read and no deploy command runs.
site_keep_release: false
# Applications whose stored data a run may make unreachable or unreadable. Set it for one run.
site_abandon_data: []
# Whether the controller loses its files after the run, as a CI or AWX job does.
site_disposable_controller: "{{ lookup('celery_platform.stack._runs_in_job') }}"
# The arguments of a command that saves the file $VAULT_FILE outside a disposable controller.
site_vault_save_command: []
# Whether a run may bring back passwords and keys that the hosts have replaced. Set it for one run.
site_reuse_secrets: false
# While passwords are rotated, the one before each new one, by the new one: `celery-stack rotate` writes it into the vault, and removes it.
site_previous_secrets: {}
# The roles of a host in the order in which they are judged, by its groups. An alias has only those of its application.
site_roles: "{{ __site.roles }}"
# Names and addresses that the certificate of a host must hold besides its own.
site_certificate_names: "{{ redis_certificate_names + rabbitmq_certificate_names + exporters_certificate_names }}"
# What Prometheus collects.
site_targets: "{{ prometheus_targets + alertmanager_targets + exporters_targets + rabbitmq_targets }}"
# What the firewall lets in, by the variable that says so.
site_flows:
  firewall_flows: "{{ firewall_flows }}"
  redis_flows: "{{ redis_flows }}"
  redis_sentinel_flows: "{{ redis_sentinel_flows }}"
  rabbitmq_flows: "{{ rabbitmq_flows }}"
  exporters_flows: "{{ exporters_flows }}"
  monitoring_proxy_flows: "{{ monitoring_proxy_flows }}"

# The plain Celery deployment that `celery-stack migrate` replaces. It also needs migrate_broker_url and migrate_result_backend.
migrate_broker_password: "" # noqa: var-naming[no-role-prefix]
migrate_key_prefix: "" # noqa: var-naming[no-role-prefix]
migrate_result_key_prefix: "" # noqa: var-naming[no-role-prefix]
migrate_units: [] # noqa: var-naming[no-role-prefix]
migrate_ignore_units: [] # noqa: var-naming[no-role-prefix]
migrate_stop_timeout: 3600 # noqa: var-naming[no-role-prefix]
migrate_queues: [] # noqa: var-naming[no-role-prefix]
migrate_ignore_queues: [] # noqa: var-naming[no-role-prefix]
migrate_other_workers: 0 # noqa: var-naming[no-role-prefix]
migrate_follow: 0 # noqa: var-naming[no-role-prefix]
migrate_application: "" # noqa: var-naming[no-role-prefix]
migrate_sure: false # noqa: var-naming[no-role-prefix]
migrate_result_backend_password: # noqa: var-naming[no-role-prefix]
  "{{ migrate_broker_password if migrate_broker_url | default('') is match('redis') else '' }}"
