---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: celery_monitor}
  tags: [celery_monitor, celery_monitor_preflight, celery_monitor_install]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: celery_monitor}
  tags: [celery_monitor, celery_monitor_configure]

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

# In check mode, a new host stops here: these tasks need the packages and the user.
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
  ansible.builtin.import_tasks: ../../common/tasks/record_secrets.yml
  vars: {__common_role: celery_monitor}
  tags: [celery_monitor, celery_monitor_configure]
