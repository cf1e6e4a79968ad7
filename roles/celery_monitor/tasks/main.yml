---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    common_roles: [celery_monitor]
  when: __common_packages is not defined or 'celery_monitor' not in __probe.roles
  tags: [celery_monitor, celery_monitor_preflight, celery_monitor_install, "{{ __site_covered | default([]) }}"]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [celery_monitor]}
  when: "'celery_monitor' not in __common_secrets.unchanged | default([])"
  tags: [celery_monitor, celery_monitor_configure, "{{ __site_covered | default([]) }}"]

- name: Create the monitoring account
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: account.yml
    rolespec_validate: false
    apply:
      tags: [always]
  vars:
    common_account: "{{ __celery_monitor.account }}"
  when: __celery_monitor.account not in __site.complete_accounts
  tags: [celery_monitor, celery_monitor_install]

# A check on a bare host ends here: what follows needs the packages and the user.
- name: Configure the broker monitoring services
  when: not ansible_check_mode or __celery_monitor.deployed
  tags: [celery_monitor]
  block:
    - name: Create the virtual environment
      ansible.builtin.import_tasks: release.yml
      tags: [celery_monitor_release]

    - name: Configure the shared settings of Flower and the exporter
      ansible.builtin.import_tasks: configure.yml
      tags: [celery_monitor_configure]

- name: Create the record of the secrets
  celery_platform.stack._secret_history: {roles: [celery_monitor], record: true}
  when: "'celery_monitor' not in __common_secrets.unchanged | default([])"
  tags: [celery_monitor, celery_monitor_configure]
