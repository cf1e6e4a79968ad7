---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [celery_flower]
  when: __common_packages is not defined or 'celery_flower' not in __probe.roles
  tags: [celery_flower, celery_flower_preflight, celery_flower_install, "{{ __site_covered | default([]) }}"]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [celery_flower]}
  when: "'celery_flower' not in __common_secrets.unchanged | default([])"
  tags: [celery_flower, celery_flower_configure, "{{ __site_covered | default([]) }}"]

# A check on a bare host ends here: what follows needs celery_monitor.
- name: Start Flower
  when: not ansible_check_mode or __celery_monitor.deployed
  tags: [celery_flower, celery_flower_configure]
  block:
    - name: Configure Flower
      celery_platform.stack.config_files:
        transaction: celery_monitor
        files: "{{ __celery_flower_common_files + query('celery_platform.stack.for_applications', '__celery_flower_files') | flatten }}"
      vars:
        __celery_flower_common_files:
          - {path: "{{ __celery_flower.credential }}", content: "{{ __celery_flower.user_lines }}\n", mode: "0600", secret: true}
          - {path: "{{ __celery_flower.etc }}/flowerconfig-*.py", state: absent, containing: '"flower_users"'}
        # Evaluated for each monitored application.
        __celery_flower_files:
          - {path: "{{ __celery_flower.config }}", template: flowerconfig.py.j2, application: "{{ celery_app_name }}"}
          - path: "/etc/systemd/system/{{ __celery_flower.name }}{{ __celery_monitor.suffix }}.service"
            template: flower.service.j2
            application: "{{ celery_app_name }}"

    - name: Start Flower
      celery_platform.stack.systemd_units:
        transaction: [celery_monitor]
        units: "{{ query('celery_platform.stack.for_applications', '__celery_flower.unit') + __celery_flower_gone }}"
      tags: [celery_flower_start]

- name: Create the record of the secrets
  celery_platform.stack._secret_history: {roles: [celery_flower], record: true}
  when: "'celery_flower' not in __common_secrets.unchanged | default([])"
  tags: [celery_flower, celery_flower_configure]
