---
# site.yml must not skip these two tasks, as it does the shared ones: its preflight checks this role only on the hosts of exporters_groups.
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [exporters]
  when: __common_packages is not defined or 'exporters' not in __probe.roles
  tags: [exporters, exporters_preflight, exporters_install]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [exporters]}
  when: "'exporters' not in __common_secrets.unchanged | default([])"
  tags: [exporters, exporters_configure]

# In check mode, a new host stops here: these tasks need the packages' user and units.
- name: Configure and run the exporters
  when: not ansible_check_mode or 'prometheus-node-exporter' not in __probe.missing_packages
  tags: [exporters, exporters_configure]
  block:
    - name: Configure the exporters
      celery_platform.stack.config_files:
        transaction: exporters
        files: "{{ __exporters_files + __exporters.celery_files | map('combine', {'template': 'celery.service.j2'}) }}"
      vars:
        __exporters_files:
          - {path: "{{ __exporters.passwords | dirname }}", state: directory, mode: "0700"}
          - path: "{{ __exporters.passwords }}"
            content: "{{ __exporters.redis_passwords | to_nice_json }}\n"
            mode: "0600"
            secret: true
            when: "{{ __exporters.has_redis or __exporters.has_sentinel }}"
          - {path: "{{ __exporters.web_config }}", template: celery-platform-web.yml.j2, when: "{{ exporters_tls }}"}
          - "{{ __exporters.files.node | combine({'template': 'node.conf.j2'}) }}"
          - "{{ __exporters.files.redis | combine({'template': 'redis.conf.j2'}) }}"
          - "{{ __exporters.files.redis_cache | combine({'template': 'redis-cache.service.j2'}) }}"
          - "{{ __exporters.files.sentinel | combine({'template': 'sentinel.service.j2'}) }}"
          - "{{ __exporters.files.blackbox | combine({'template': 'blackbox.conf.j2'}) }}"
          - {path: "{{ __exporters.blackbox_config }}", template: celery-platform-blackbox.yml.j2, when: "{{ __exporters.collects }}"}

    - name: Start the required exporters and stop unused exporters
      celery_platform.stack.systemd_units:
        transaction: [exporters, celery_monitor]
        units: "{{ __exporters.here | map(attribute='unit') + __exporters_others | map('combine', {'state': 'stopped'})
          + __exporters_others | map('combine', {'state': 'absent'}) + __exporters.celery_units }}"
      vars:
        # An unwanted exporter may run because another exporter needs its package, or may have left files behind.
        __exporters_others: "{{ __exporters.known | rejectattr('here') | map(attribute='unit') }}"
      tags: [exporters_start]

- name: Create the record of the secrets
  celery_platform.stack._secret_history: {roles: [exporters], record: true}
  when: "'exporters' not in __common_secrets.unchanged | default([])"
  tags: [exporters, exporters_configure]
