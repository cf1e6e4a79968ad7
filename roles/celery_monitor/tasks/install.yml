---
- name: Create the monitoring account
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: account.yml
    rolespec_validate: false
    apply:
      tags: [always]
  vars:
    common_account: "{{ site_monitor_account }}"
  when: site_monitor_account not in site_complete_accounts
