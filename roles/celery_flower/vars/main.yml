---
__celery_flower_etc: "/etc/{{ site_flower_name }}"
__celery_flower_config: "{{ __celery_flower_etc }}/flowerconfig{{ site_monitor_suffix }}.py"
__celery_flower_credential: "{{ site_monitor_etc }}/credentials/flower_users"
__celery_flower_common_files:
  - {path: "{{ __celery_flower_credential }}", content: "{{ __celery_flower_user_lines }}\n", mode: "0600", secret: true}
  - {path: "{{ __celery_flower_etc }}/flowerconfig-*.py", state: absent, containing: '"flower_users"'}
# Of each application that is looked at.
__celery_flower_files:
  - {path: "{{ __celery_flower_config }}", template: flowerconfig.py.j2, application: "{{ celery_app_name }}"}
  - path: "/etc/systemd/system/{{ site_flower_name }}{{ site_monitor_suffix }}.service"
    template: flower.service.j2
    application: "{{ celery_app_name }}"
__celery_flower_unit:
  name: "{{ site_flower_name }}{{ site_monitor_suffix }}.service"
  files: "{{ site_monitor_files + [__celery_flower_config, __celery_flower_credential] }}"
  ready: {socket: "{{ site_flower_socket }}", http: true}
__celery_flower_gone:
  - {name: flower*.service, state: absent}
  - {name: celery-platform-flower*.service, state: absent}
__celery_flower_user_lines: "{{ celery_flower_users | map(attribute='name')
  | zip(celery_flower_users | map(attribute='password')) | map('join', ':') | join('\n') }}"
# First parts of its paths (flower/urls.py, 2.2.0).
__celery_flower_pages: [api, broker, healthcheck, login, logout, metrics, static, task, tasks, worker, workers]
# What celery_flower_options may not set: it has a variable, or what is promised stands on it.
__celery_flower_owned_options:
  [address, auth, auth_provider, basic_auth, broker_api, ca_certs, certfile, conf, cookie_secret, db, debug, keyfile, max_tasks,
   oauth2_key, oauth2_redirect_uri, oauth2_secret, persistent, port, read_only, unix_socket, url_prefix, xheaders]
# Where it runs on the only host with RabbitMQ, whose management API is there for this host.
__celery_flower_has_broker_api: "{{ celery_monitor_broker_url is match('amqp://[^@]*@127\\.0\\.0\\.1:') }}"
