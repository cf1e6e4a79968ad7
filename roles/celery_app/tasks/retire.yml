---
- name: Stop and remove applications that are no longer assigned to this host
  celery_platform.stack.celery_revision:
    state: absent
    keep: "{{ __celery_app_kept }}"
  vars:
    __celery_app_kept: "{{ (groups['celery_worker'] | default([]) + groups['celery_beat'] | default([]))
      | select('in', __site.machine_names) | map('extract', hostvars) | map(attribute='celery_app_name') | unique }}"
  when: __fresh_probe.installed is not defined or __fresh_probe.installed | reject('in', __celery_app_kept) | length > 0
