---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: prometheus}
  tags: [prometheus, prometheus_preflight, prometheus_install]

# In check mode, a new host stops here: these tasks need the package's user and folders.
- name: Configure and run Prometheus
  when: not ansible_check_mode or 'prometheus' not in __probe.missing_packages
  tags: [prometheus, prometheus_configure]
  block:
    - name: Configure Prometheus
      celery_platform.stack.config_files:
        transaction: prometheus
        files:
          - path: "{{ __prometheus.config }}"
            template: prometheus.yml.j2
            validate: /usr/bin/promtool check config --syntax-only %s
          - path: "{{ __prometheus_rules }}/celery.yml"
            template: rules/celery.yml.j2
            delimiters: angle
            validate: /usr/bin/promtool check rules %s
          - path: "{{ __prometheus_rules }}/redis.yml"
            template: rules/redis.yml.j2
            delimiters: angle
            validate: /usr/bin/promtool check rules %s
          - path: "{{ __prometheus_rules }}/rabbitmq.yml"
            template: rules/rabbitmq.yml.j2
            delimiters: angle
            validate: /usr/bin/promtool check rules %s
          - path: "{{ __prometheus_rules }}/hosts.yml"
            template: rules/hosts.yml.j2
            delimiters: angle
            validate: /usr/bin/promtool check rules %s
          - path: "{{ __prometheus_rules }}/monitoring.yml"
            template: rules/monitoring.yml.j2
            delimiters: angle
            validate: /usr/bin/promtool check rules %s
          - path: "{{ __prometheus.data }}"
            state: directory
            owner: prometheus
            group: prometheus
            when: "{{ __prometheus.taken_over }}"
          # The runbooks that alerts link to.
          - path: "{{ prometheus_assets }}/runbooks"
            contents: "{{ __prometheus_runbook_pages }}"
            only: true
          - path: /etc/systemd/system/prometheus.service.d/celery-platform.conf
            template: override.conf.j2

    - name: Start Prometheus
      celery_platform.stack.systemd_units:
        transaction: [prometheus]
        units:
          - name: prometheus.service
            reload_files: ["{{ __prometheus.config }}", "{{ __prometheus_rules }}"]
            ready: {port: "{{ prometheus_port }}", path: /prometheus/-/ready}
      tags: [prometheus_start]
