---
__monitoring_proxy_package: nginx
# Where the host's own nginx is in use, the proxy is a second instance with its own unit, account and runtime directory.
__monitoring_proxy_is_second: "{{ 'nginx.service' in __common_probe.ownership.taken_over | default([]) }}"
__monitoring_proxy_name: "{{ 'celery-platform-proxy' if __monitoring_proxy_is_second else 'nginx' }}"
__monitoring_proxy_service: "{{ __monitoring_proxy_name }}.service"
__monitoring_proxy_account: "{{ 'celery-platform-proxy' if __monitoring_proxy_is_second else 'www-data' }}"
# As the service's account and with a private runtime directory: run as root, nginx -t changes the owner of the real one.
__monitoring_proxy_validate: >-
  systemd-run --quiet --wait --pipe --collect --uid={{ __monitoring_proxy_account }}
  --property=SupplementaryGroups={{ pki_group if monitoring_proxy_tls else '' }} --property=AmbientCapabilities=CAP_NET_BIND_SERVICE
  --property=TemporaryFileSystem=/run/{{ __monitoring_proxy_name }}:mode=1777 /usr/sbin/nginx -t -q -e stderr -c %s
__monitoring_proxy_config: /etc/nginx/celery-platform.conf
__monitoring_proxy_directory: /etc/nginx/celery-platform
__monitoring_proxy_users_file: "{{ __monitoring_proxy_directory }}/htpasswd"
# What is on this host: name, path, where it listens, and whether it looks at the password itself.
__monitoring_proxy_backends: "{{ (__monitoring_proxy_of_flower if 'celery_flower' in group_names else [])
  + (__monitoring_proxy_of_monitoring if 'monitoring' in group_names else []) }}"
# Those below the path of the first come before it.
__monitoring_proxy_of_flower: "{{ query('celery_platform.stack.for_applications', '__monitoring_proxy_flower') | reverse }}"
__monitoring_proxy_flower:
  name: Flower
  path: "{{ site_flower_path }}"
  address: "http://unix:{{ site_flower_socket }}"
  asks: true
  application: "{{ celery_app_name }}"
__monitoring_proxy_of_monitoring:
  - {name: Prometheus, path: prometheus, address: "http://127.0.0.1:{{ prometheus_port }}"}
  - {name: Alertmanager, path: alertmanager, address: "http://127.0.0.1:{{ alertmanager_port }}"}
__monitoring_proxy_local_address: "{{ monitoring_proxy_bind | celery_platform.stack.local_address }}"
__monitoring_proxy_applications: "{{ site_monitored | map(attribute='name') | join(', ') }}"
# Name of the site, as alerts have it.
__monitoring_proxy_site: "{{ prometheus_site | default(__site_environment.name) }}"
# What nginx itself shows, by file name: the start page, and the style that the runbooks share with it.
__monitoring_proxy_pages:
  index.html: "{{ lookup('ansible.builtin.template', 'index.html.j2') }}"
  style.css: "{{ lookup('ansible.builtin.file', 'style.css', rstrip=false) }}"
  start.js: "{{ lookup('ansible.builtin.file', 'start.js', rstrip=false) }}"
  icon.svg: "{{ lookup('ansible.builtin.file', 'icon.svg', rstrip=false) }}"
# Scripts inside the pages of the Flower that celery_platform[monitor] pins, as a Content-Security-Policy names them.
__monitoring_proxy_flower_scripts:
  - sha256-A0YIP5A+DKoseGAUTHRoMPDkKPK5cKzfYH3mjcCKtj8=
  - sha256-Plc72SJ5jJr8U3f1AUIRpRT60gipUj+EwCvnh1JkE68=
