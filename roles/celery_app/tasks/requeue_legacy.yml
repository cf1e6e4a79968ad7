---
# Only when no worker of version 0.1.0 can still hold them. Otherwise Redis redelivers them after the visibility timeout.
- name: Restore the tasks that workers of version 0.1.0 left unacknowledged
  ansible.builtin.command:
    argv: "{{ __celery_app_cli + ['requeue-legacy'] }}"
  register: __celery_app_requeued
  changed_when: __celery_app_requeued.stdout is not search('(?m)^0 ')
  when:
    - inventory_hostname == site_app_first_host
    - site_app_hosts | reject('in', ansible_play_hosts) | length == 0
    - site_app_hosts | map('extract', hostvars, ['__common_probe', 'ownership', 'legacy']) | select | length > 0
