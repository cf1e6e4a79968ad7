---
__prometheus_config: /etc/prometheus/celery-platform.yml
__prometheus_rules: /etc/prometheus/celery-platform-rules
# After a takeover, the retention settings must not delete the metrics that the host had before.
__prometheus_taken_over: "{{ 'prometheus.service' in __common_probe.ownership.taken_over | default([]) }}"
__prometheus_data: "/var/lib/prometheus/{{ 'celery-platform' if __prometheus_taken_over else 'metrics2' }}"
__prometheus_runbooks: "{{ 'docs/runbooks' | celery_platform.stack.collection_path }}"
__prometheus_runbook_template: "{{ lookup('ansible.builtin.file', 'runbook.html.j2') }}"
__prometheus_runbook_pages: "{{ __prometheus_runbooks | celery_platform.stack.runbook_pages(__prometheus_runbook_template, prometheus_site)
  | combine({'runbook.js': lookup('ansible.builtin.file', 'runbook.js', rstrip=false)}) }}"
# Not below 5 seconds: the exporter for Celery takes 4 to find that a broker does not answer.
__prometheus_interval: "{{ [prometheus_scrape_interval | int // site_pace | int, 5] | max }}"
# Without TLS the proxy is on the host itself only.
__prometheus_proxy_url: "{{ 'https://' ~ ansible_host | default(inventory_hostname) | celery_platform.stack.in_url if monitoring_proxy_tls
  else 'http://localhost' }}{{ ':' ~ monitoring_proxy_port if monitoring_proxy_port | int not in [80, 443] else '' }}"
# What the rules must know of the site.
__prometheus_worker_hosts: "{{ groups['celery_worker'] | default([]) | map('celery_platform.stack.machine_of', groups, hostvars)
  | unique }}"
__prometheus_beat_hosts: "{{ groups['celery_beat'] | default([]) }}"
__prometheus_beat_applications: "{{ __prometheus_beats | map(attribute='celery_app_name', default='') | unique }}"
# By the variables of the hosts with beat, which this host need not share.
__prometheus_beats: "{{ __prometheus_beat_hosts | map('extract', hostvars) }}"
__prometheus_beat_interval: "{{ __prometheus_beats
  | celery_platform.stack.longest_beat_interval(celery_beat_scheduler, site_beat_intervals, site_beat_interval) }}"
__prometheus_workers: "{{ groups['celery_worker'] | default([]) | map('extract', hostvars)
  | map(attribute='celery_worker_list', default=[{'queues': ['default']}]) | flatten }}"
__prometheus_time_limits: "{{ __prometheus_workers
  | celery_platform.stack.queues_by_time_limit(__prometheus_time_limit, prometheus_longest_task) }}"
__prometheus_time_limit: "{{ query('celery_platform.stack.for_applications', 'site_time_limit') | map('int') | max }}"
# Of each host, by the inventory, so that one that is down is known, too.
__prometheus_proxies: "{{ ['monitoring', 'celery_flower'] | map('extract', groups) | select('defined') | flatten | unique
  if monitoring_proxy_tls else [] }}"
__prometheus_queue_waits: "{{ prometheus_queue_wait_overrides | celery_platform.stack.threshold_selectors('queue', site_monitored) }}"
__prometheus_periodic_graces: "{{ prometheus_periodic_grace_overrides
  | celery_platform.stack.threshold_selectors('entry', site_monitored) }}"
