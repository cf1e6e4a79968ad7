---
__exporters_collects: "{{ 'monitoring' in group_names }}"
__exporters_has_redis: "{{ 'redis' in group_names }}"
__exporters_has_sentinel: "{{ 'redis_sentinel' in group_names }}"
__exporters_cache_hosts: "{{ groups['redis'] | default([]) | zip(groups['redis'] | default([])
  | map('celery_platform.stack.setting_of', 'redis_cache_maxmemory', hostvars)) | selectattr(1) | map('first') }}"
__exporters_etc: /etc/prometheus
__exporters_web_config: "{{ __exporters_etc }}/celery-platform-web.yml"
__exporters_blackbox_config: "{{ __exporters_etc }}/celery-platform-blackbox.yml"
__exporters_passwords: "{{ __exporters_etc }}/credentials/redis.json"
# Each exporter once: whether this host has it, its packages, its files as config_files takes them, its unit as systemd_units does, and,
# as exporters_targets and exporters_flows have them, what Prometheus collects and what the firewall lets in. (For Celery: below.)
# Its claims are as in roles/site/vars/main/ownership.yml.
__exporters_known:
  - here: true
    packages: [prometheus-node-exporter, dbus]
    files:
      - {path: /etc/systemd/system/prometheus-node-exporter.service.d/celery-platform.conf, template: node.conf.j2}
    claims:
      - {service: prometheus-node-exporter.service, takeover: exporters, packages: [prometheus-node-exporter]}
      - port: "{{ exporters_node_port }}"
        variable: exporters_node_port
        binds: ["{{ exporters_bind }}"]
        holders: [prometheus-node-exporter.service]
    unit:
      # Who may connect, it reads anew for each connection.
      name: prometheus-node-exporter.service
      ready: {host: "{{ exporters_bind }}", port: "{{ exporters_node_port }}", http: true}
    target:
      job: node
      port: "{{ exporters_node_port }}"
      hosts: "{{ site_measured_hosts }}"
      tls: "{{ exporters_tls }}"
      address: exporters_address
    flow: {name: metrics of hosts, port: "{{ exporters_node_port }}", from: [monitoring], to: "{{ exporters_groups }}"}
  - here: "{{ __exporters_has_redis }}"
    packages: [prometheus-redis-exporter]
    files:
      - {path: /etc/systemd/system/prometheus-redis-exporter.service.d/celery-platform.conf, template: redis.conf.j2}
    claims:
      - {service: prometheus-redis-exporter.service, takeover: exporters, packages: [prometheus-redis-exporter]}
      - port: "{{ exporters_redis_port }}"
        variable: exporters_redis_port
        binds: ["{{ exporters_bind }}"]
        holders: [prometheus-redis-exporter.service]
    unit:
      name: prometheus-redis-exporter.service
      files: ["{{ __exporters_passwords }}", "{{ pki_ca_file }}"]
      ready: {host: "{{ exporters_bind }}", port: "{{ exporters_redis_port }}", http: true}
    target:
      job: redis
      port: "{{ exporters_redis_port }}"
      hosts: "{{ groups['redis'] | default([]) }}"
      tls: "{{ exporters_tls }}"
      address: exporters_address
    flow: {name: metrics of Redis, port: "{{ exporters_redis_port }}", from: [monitoring], to: [redis]}
  # A job of its own, since it may be full, and has no replicas.
  - here: "{{ inventory_hostname in __exporters_cache_hosts }}"
    packages: [prometheus-redis-exporter]
    files:
      - {path: /etc/systemd/system/prometheus-redis-cache-exporter.service, template: redis-cache.service.j2}
    claims:
      - {unit: prometheus-redis-cache-exporter.service}
      - port: "{{ exporters_redis_cache_port }}"
        variable: exporters_redis_cache_port
        binds: ["{{ exporters_bind }}"]
        holders: [prometheus-redis-cache-exporter.service]
    unit:
      name: prometheus-redis-cache-exporter.service
      files: ["{{ __exporters_passwords }}", "{{ pki_ca_file }}"]
      ready: {host: "{{ exporters_bind }}", port: "{{ exporters_redis_cache_port }}", http: true}
    target:
      job: redis_cache
      port: "{{ exporters_redis_cache_port }}"
      hosts: "{{ __exporters_cache_hosts }}"
      tls: "{{ exporters_tls }}"
      address: exporters_address
    flow: {name: metrics of the cache, port: "{{ exporters_redis_cache_port }}", from: [monitoring], to: "{{ __exporters_cache_hosts }}"}
  - here: "{{ __exporters_has_sentinel }}"
    packages: [prometheus-redis-exporter]
    files:
      - {path: /etc/systemd/system/prometheus-sentinel-exporter.service, template: sentinel.service.j2}
    claims:
      - {service: prometheus-redis-exporter.service}
      - {unit: prometheus-sentinel-exporter.service}
      - port: "{{ exporters_sentinel_port }}"
        variable: exporters_sentinel_port
        binds: ["{{ exporters_bind }}"]
        holders: [prometheus-sentinel-exporter.service]
    unit:
      name: prometheus-sentinel-exporter.service
      files: ["{{ __exporters_passwords }}", "{{ pki_ca_file }}"]
      ready: {host: "{{ exporters_bind }}", port: "{{ exporters_sentinel_port }}", http: true}
    target:
      job: sentinel
      port: "{{ exporters_sentinel_port }}"
      hosts: "{{ groups['redis_sentinel'] | default([]) }}"
      tls: "{{ exporters_tls }}"
      address: exporters_address
    flow: {name: metrics of Sentinel, port: "{{ exporters_sentinel_port }}", from: [monitoring], to: [redis_sentinel]}
  - here: "{{ __exporters_collects }}"
    packages: [prometheus-blackbox-exporter]
    files:
      - {path: /etc/systemd/system/prometheus-blackbox-exporter.service.d/celery-platform.conf, template: blackbox.conf.j2}
      - {path: "{{ __exporters_blackbox_config }}", template: celery-platform-blackbox.yml.j2}
    claims:
      - {service: prometheus-blackbox-exporter.service, takeover: exporters, packages: [prometheus-blackbox-exporter]}
      - port: "{{ exporters_blackbox_port }}"
        variable: exporters_blackbox_port
        binds: [127.0.0.1]
        holders: [prometheus-blackbox-exporter.service]
    unit:
      name: prometheus-blackbox-exporter.service
      files: ["{{ __exporters_blackbox_config }}"]
      ready: {port: "{{ exporters_blackbox_port }}", http: true}
    target: {job: blackbox, port: "{{ exporters_blackbox_port }}", hosts: ["{{ inventory_hostname }}"]}
__exporters_here: "{{ __exporters_known | selectattr('here') }}"
__exporters_packages: "{{ __exporters_here | map(attribute='packages') | flatten | unique }}"
__exporters_ports: "{{ __exporters_here | map(attribute='target.port')
  + (query('celery_platform.stack.for_applications', '__exporters_celery_port') if __exporters_collects else []) }}"
# Its certificate is looked at, too.
__exporters_proxy_flow: {name: certificate of the proxy, port: "{{ monitoring_proxy_port }}", from: [monitoring], to: [celery_flower]}
# The one that may only look.
__exporters_redis_user: "{{ site_redis_users | selectattr('purpose', 'defined') | selectattr('purpose', 'equalto', 'exporter')
  | first | default({}) }}"
# By the address that the certificate holds; without TLS, by the one that Redis is sure to have.
__exporters_redis_host: "{{ redis_address if redis_tls else redis_bind | celery_platform.stack.local_address }}"
__exporters_redis_scheme: "{{ 'rediss' if redis_tls else 'redis' }}"
__exporters_redis_target: "{{ __exporters_redis_scheme }}://{{ __exporters_redis_host | celery_platform.stack.endpoint(redis_port) }}"
__exporters_redis_cache_target: "{{ __exporters_redis_scheme }}://{{ __exporters_redis_host
  | celery_platform.stack.endpoint(redis_cache_port) }}"
__exporters_sentinel_target: "{{ __exporters_redis_scheme }}://{{ __exporters_redis_host
  | celery_platform.stack.endpoint(redis_sentinel_port) }}"
# The names under which all workers of the application are known (roles/celery_worker: celery@<worker>.<host>).
__exporters_workers: "{{ groups['celery_worker'] | default([]) | select('in', site_app_hosts)
  | celery_platform.stack.worker_names(groups, hostvars) }}"
# For Celery, one for each application that is looked at.
__exporters_celery_files: "{{ query('celery_platform.stack.for_applications', '__exporters_celery_file') if __exporters_collects else [] }}"
__exporters_celery_file:
  path: "/etc/systemd/system/{{ __exporters_celery_unit.name }}"
  template: celery.service.j2
  application: "{{ celery_app_name }}"
__exporters_celery_units: "{{ (query('celery_platform.stack.for_applications', '__exporters_celery_unit') if __exporters_collects else [])
  + [{'name': 'prometheus-celery-exporter*.service', 'state': 'absent'}] }}"
__exporters_celery_unit:
  name: "prometheus-celery-exporter{{ site_monitor_suffix }}.service"
  files: "{{ site_monitor_files }}"
  ready: {port: "{{ __exporters_celery_port }}", http: true}
__exporters_celery_claims:
  - {unit: "{{ __exporters_celery_unit.name }}"}
  - {port: "{{ __exporters_celery_port }}", variable: exporters_celery_port, binds: [127.0.0.1], holders: [prometheus-celery-exporter*]}
__exporters_celery_target:
  job: celery
  port: "{{ exporters_celery_port }}"
  hosts: "{{ [inventory_hostname] if groups['celery_worker'] | default([]) else [] }}"
  applications: "{{ site_monitored | map(attribute='name') }}"
__exporters_celery_port: "{{ exporters_celery_port | int + site_application_number }}"
__exporters_redis_passwords: "{{ [__exporters_redis_target, __exporters_redis_cache_target, __exporters_sentinel_target]
  | celery_platform.stack.exporter_passwords(__exporters_redis_user) }}"
