---
__compose_exporter_port: 9808
__compose_volumes: [redis, rabbitmq, prometheus, state]
__compose_generated: [compose, compose.yml, flowerconfig.py, inventory-source, prometheus.yml, rabbitmq, redis, secrets]
# Texts from the templates that identify a project's folder, also if an earlier version wrote it.
__compose_signatures: {compose.yml: "# Secrets are files beside this one.\nname: "}
__compose_written: "{{ lookup('ansible.builtin.file', compose_directory ~ '/compose.yml')
  if (compose_directory ~ '/compose.yml') is file else '' }}"
__compose_written_name: "{{ (__compose_written | from_yaml).name if __compose_signatures['compose.yml'] in __compose_written else '' }}"
# A removal applies to the project as it was written, even if compose_name has changed since.
__compose_target_name: "{{ compose_name if compose_state == 'started' else __compose_written_name }}"
# As podman-compose normalizes it.
__compose_project: "{{ __compose_target_name | regex_replace('[^-_a-z0-9]', '') }}"
__compose_signal_test:
  [--rm, --pull=never, --network=none, --cap-drop=all, --security-opt=no-new-privileges, "{{ site_image_debian_base }}",
   sh, -c, "sleep 60 & kill -KILL $!"]
__compose_uses_runc: "{{ __compose_signals.rc | default(0) != 0 }}"
__compose_brokers: "{{ ['redis'] + (['rabbitmq'] if celery_broker == 'rabbitmq' else []) }}"
# What the services are told, as on hosts.
__compose_environment: "{{ site_runtime_defaults | combine(celery_app_settings, site_runtime_settings, site_runtime_connections)
  | celery_platform.stack.compose_settings | combine(celery_app_environment, __compose_optional_environment, site_app_credential_files) }}"
__compose_optional_environment: "{{ {'TZ': celery_app_timezone, 'STATE_FOLDERS': site_app_state_folders | join(' ')}
  | dict2items | selectattr('value') | items2dict }}"
__compose_monitor_environment: "{{ site_monitor_runtime | celery_platform.stack.compose_settings }}"
__compose_monitor_secrets: "{{ site_monitor_credentials | combine({'flower_users': celery_flower_users | map(attribute='name')
  | zip(celery_flower_users | map(attribute='password')) | map('join', ':') | join('\n')}) }}"
__compose_secret_files: "{{ site_app_container_credentials | combine(dict(__compose_monitor_secrets | map('regex_replace', '^', 'monitor_')
  | zip(__compose_monitor_secrets.values()))) }}"
__compose_beat_command: "{{ ['beat', '--pidfile=', '--schedule=/var/lib/celery/schedule', '--max-interval=' ~ celery_beat_max_interval]
  + (['--scheduler=' ~ celery_beat_scheduler] if celery_beat_scheduler else []) }}"
__compose_program: "{{ (ansible_playbook_python | dirname ~ '/podman-compose') | quote if image_engine == 'podman'
  else 'docker compose' }}"
__compose_debian_build:
  context: "{{ image_directory }}"
  dockerfile: Containerfile.debian
  network: host
  args: {BASE: "{{ site_image_debian_base }}"}
  secrets: "{{ site_image_build_secrets }}"
# Containers read what is theirs as users of their own. This folder lets nobody else on this machine in.
__compose_owner: "{{ lookup('ansible.builtin.pipe', 'id -un') }}"
__compose_group: "{{ lookup('ansible.builtin.pipe', 'id -gn') }}"
__compose_roles: "{{ role_path | dirname }}"
__compose_sources: "{{ '.' | celery_platform.stack.collection_path }}"
__compose_files:
  - {path: "{{ compose_directory }}", state: directory, mode: "0700"}
  - {path: "{{ compose_directory }}/inventory-source", content: "{{ __site_environment.source }}\n"}
  - {path: "{{ compose_directory }}/compose.yml", template: compose.yml.j2}
  - {path: "{{ compose_directory }}/compose", template: compose.j2, mode: "0755"}
  - {path: "{{ compose_directory }}/secrets", contents: "{{ __compose_secret_files }}", only: true, secret: true}
  - path: "{{ compose_directory }}/redis/celery-platform.conf"
    template: "{{ __compose_roles }}/redis/templates/celery-platform.conf.j2"
  - {path: "{{ compose_directory }}/redis/users.acl", template: "{{ __compose_roles }}/redis/templates/users.acl.j2", secret: true}
  - {path: "{{ compose_directory }}/flowerconfig.py", template: flowerconfig.py.j2}
  - {path: "{{ compose_directory }}/prometheus.yml", template: prometheus.yml.j2}
__compose_rabbitmq_files:
  - {path: "{{ compose_directory }}/rabbitmq/rabbitmq.conf", template: "{{ __compose_roles }}/rabbitmq/templates/rabbitmq.conf.j2"}
  - {path: "{{ compose_directory }}/rabbitmq/enabled_plugins", template: "{{ __compose_roles }}/rabbitmq/templates/enabled_plugins.j2"}
  # The name under which a node of the roles loads nothing.
  - {path: "{{ compose_directory }}/rabbitmq/no-definitions.json", content: "{{ __compose_definitions | to_json }}", secret: true}
__compose_definitions: "{{ site_rabbitmq_definitions | dict2items | rejectattr('key', 'in', ['temporary', 'earlier']) | items2dict
  | combine({'users': __compose_rabbitmq_users}) }}"
__compose_rabbitmq_users: "{{ site_rabbitmq_definitions.users
  | community.general.lists_mergeby(site_rabbitmq_passwords | dict2items(key_name='name', value_name='password'), 'name') }}"
