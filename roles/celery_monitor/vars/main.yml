---
__celery_monitor_packages: [python3-packaging, python3-venv]
__celery_monitor_uses_sentinel: "{{ celery_monitor_broker_url.startswith('sentinel') }}"
__celery_monitor_tls: "{{ celery_monitor_broker_url is match('(rediss|amqps)://') or (__celery_monitor_uses_sentinel
  and (redis_tls or not site_app_uses_own_sentinel)) }}"
__celery_monitor_has_certificate: "{{ __celery_monitor_tls and site_app_has_certificate and (celery_app_broker_url in site_app_own_urls
  or __celery_monitor_own_servers | length > 0 or ('pki' in group_names and not pki_private_ca)) }}"
__celery_monitor_own_servers: "{{ site_app_own_servers.endpoints | map('regex_replace', ':[0-9]+$', '')
  | select('in', celery_monitor_broker_url) }}"
# The runtime package's settings by name, as those of celery_app: monitor.env, and what the preflight judges.
__celery_monitor_runtime_settings:
  application: celery_platform.monitor:bare
  broker_url: "{{ celery_monitor_broker_url }}"
  # The rest is the application's.
  key_prefix: "{{ celery_app_name }}:"
  queues: "{{ celery_app_queues | celery_platform.stack.queue_list }}"
  default_queue: "{{ celery_app_default_queue }}"
  soft_time_limit: "{{ celery_app_soft_time_limit }}"
  time_limit: "{{ celery_app_time_limit }}"
  visibility_timeout: "{{ celery_app_visibility_timeout }}"
  timezone: "{{ celery_app_timezone }}"
__celery_monitor_runtime_connections:
  sentinel_master: "{{ redis_sentinel_master if __celery_monitor_uses_sentinel else none }}"
  sentinel_user: "{{ none if not __celery_monitor_uses_sentinel else celery_monitor_user if site_app_uses_own_sentinel
    else celery_app_sentinel_user or none }}"
  tls_ca_file: "{{ celery_app_tls_ca_file or none if __celery_monitor_tls
    and (__celery_monitor_has_certificate or site_app_other_ca_file or __celery_monitor_uses_sentinel) else none }}"
  tls_cert_file: "{{ pki_client_certificate_file if __celery_monitor_has_certificate else none }}"
  tls_key_file: "{{ pki_client_key_file if __celery_monitor_has_certificate else none }}"
  tls_server_name: "{{ rabbitmq_tls_name or none if site_app_uses_rabbitmq and __celery_monitor_tls else none }}"
  declare_queues: "{{ false if site_monitor_uses_rabbitmq else none }}"
  redis_transport: "{{ none if site_monitor_uses_rabbitmq else celery_app_settings.redis_transport | default(none) }}"
__celery_monitor_secrets:
  broker_password: "{{ celery_monitor_broker_password }}"
  broker_previous_password: "{{ site_previous_secrets[celery_monitor_broker_password] | default('')
    if site_monitor_uses_rabbitmq else '' }}"
  sentinel_password: "{{ '' if not __celery_monitor_uses_sentinel else celery_monitor_broker_password if site_app_uses_own_sentinel
    else celery_app_sentinel_password | default('') }}"
# Of each application that is looked at.
__celery_monitor_files:
  - {path: "{{ site_monitor_settings }}", state: directory}
  - path: "{{ site_monitor_settings }}/credentials"
    contents: "{{ site_monitor_credentials }}"
    mode: "0600"
    directory_mode: "0700"
    secret: true
  - path: "{{ site_monitor_settings }}/credentials/broker_previous_password"
    state: absent
    when: "{{ 'broker_previous_password' not in site_monitor_credentials }}"
  - {path: "{{ site_monitor_settings }}/monitor.env", template: monitor.env.j2, application: "{{ celery_app_name }}"}
  # User, settings, credentials and sandbox.
  - path: "/etc/systemd/system/{{ site_flower_name }}{{ site_monitor_suffix }}.service.d/celery-monitor.conf"
    template: services.conf.j2
    application: "{{ celery_app_name }}"
    when: "{{ 'celery_flower' in group_names }}"
  - path: "/etc/systemd/system/prometheus-celery-exporter{{ site_monitor_suffix }}.service.d/celery-monitor.conf"
    template: services.conf.j2
    application: "{{ celery_app_name }}"
    when: "{{ 'monitoring' in group_names }}"
__celery_monitor_gone:
  - {path: "{{ site_monitor_etc }}/applications/*", state: absent}
__celery_monitor_sources: "{{ 'runtime' | celery_platform.stack.collection_path }}"
# A virtual environment belongs to one Python.
__celery_monitor_release: "{{ __celery_monitor_packed.id }}-py{{ ansible_facts['python']['version']['major']
  }}.{{ ansible_facts['python']['version']['minor'] }}"
__celery_monitor_release_directory: "{{ site_monitor_home }}/releases/{{ __celery_monitor_release }}"
