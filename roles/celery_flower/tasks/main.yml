---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: celery_flower}
  tags: [celery_flower, celery_flower_preflight, celery_flower_install]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: celery_flower}
  tags: [celery_flower, celery_flower_configure]

# In check mode, a new host stops here: these tasks need celery_monitor.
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
  ansible.builtin.import_tasks: ../../common/tasks/record_secrets.yml
  vars: {__common_role: celery_flower}
  tags: [celery_flower, celery_flower_configure]
