---
runtime_settings:
  [site_runtime_defaults, celery_app_settings, site_runtime_settings, site_runtime_connections, __celery_producer_connections,
   celery_producer_settings]
runtime_secrets: __celery_producer_secrets
environments: [celery_producer_secret_environment]
service_environments: [celery_producer_secret_environment]
secret_environments: [celery_producer_secret_environment]
probes:
  - name: host
    module: probe_host
    arguments:
      # All others are refused below.
      units: "{{ celery_producer_units | select('match', '^[A-Za-z0-9:_.@-]+[.]service$') }}"
      python_modules: "{{ ['celery', 'redis'] + (['cryptography'] if celery_app_encryption_keys else []) }}"
      python_path: "{{ celery_producer_python_path | select('match', '^/[^:]*$') }}"
  - name: producer_order
    module: unit_order
    when: __celery_producer_after | length > 0 and celery_app_after | invalid_unit_names | length == 0
    arguments:
      after: "{{ __celery_producer_after }}"
      services: "{{ celery_producer_units + ['multi-user.target'] if celery_producer_units else [] }}"
rules:
  - variable: celery_app_after
    that: celery_app_after | invalid_unit_names | length == 0
    found: celery_app_after | invalid_unit_names
    allowed: full names of systemd units, such as postgresql.service or postgresql@15-main.service
  - variable: celery_app_after
    that: __common_probe.producer_order.cycles | default([]) | length == 0
    found: __common_probe.producer_order.cycles
    allowed: units that do not themselves start after celery_producer_units or multi-user.target, which would be an ordering cycle
  - variable: celery_producer_units
    that: celery_producer_units | reject('match', '^[A-Za-z0-9:_.@-]+[.]service$') | length == 0
    found: celery_producer_units | reject('match', '^[A-Za-z0-9:_.@-]+[.]service$')
    allowed: names of systemd services, such as gunicorn.service
  - variable: celery_producer_units
    that: celery_producer_units | select('match', '^(celery-|flower[.]|redis-|rabbitmq-|prometheus|nginx[.])') | length == 0
    found: celery_producer_units | select('match', '^(celery-|flower[.]|redis-|rabbitmq-|prometheus|nginx[.])')
    allowed: the host's own services, not those that this bundle runs
  # systemd lets nobody but the user that it starts a service as read the service's secrets.
  - variable: celery_producer_units
    that: __common_probe.host.units | rejectattr('user') | length == 0
    found: __common_probe.host.units | rejectattr('user') | map(attribute='name')
    allowed: >-
      services whose units say by User= who they run as, since only he can read their secrets. Set it there (systemctl edit), in place of
      the program's own setting, such as uWSGI's uid
  # Restarted with the settings of this run, they would answer each request that sends a task with an error.
  - variable: celery_producer_units
    that: __common_probe.host.units | map(attribute='lacks') | flatten | length == 0
    found: __common_probe.host.units | selectattr('lacks') | map(attribute='name')
    allowed: >-
      services whose Python has what sending tasks takes. Install there, with its pip: {{
      __common_probe.host.units | map(attribute='lacks') | flatten | unique | join(', ') }}
  - variable: celery_producer_user
    that: celery_producer_user is match('^(?!(default|guest)$)[A-Za-z0-9_.-]+$')
    allowed: a name of letters, digits, _ . and -; neither default, who may do everything, nor guest, RabbitMQ's default user
  - variable: celery_producer_user
    that: (site_own_redis_users + site_own_rabbitmq_users) | rejectattr('purpose', 'equalto', 'producer')
      | selectattr('name', 'equalto', celery_producer_user) | length == 0
    allowed: a name that neither the application nor another user of the brokers has
  - variable: celery_producer_python_path
    that: celery_producer_python_path | reject('match', '^/[^:]*$') | length == 0
    found: celery_producer_python_path | reject('match', '^/[^:]*$')
    allowed: absolute paths without a colon
  - variable: celery_producer_python_path
    that: __celery_producer_lost_folders | length == 0
    found: "'no ' ~ __celery_producer_lost_folders | join(', ')"
    allowed: >-
      all folders that the services' own units have in PYTHONPATH (Environment=), which is replaced; absolute paths, in the units, too
