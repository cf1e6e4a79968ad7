---
- name: Stop and remove applications that are no longer assigned to this host
  celery_platform.stack.celery_revision:
    state: absent
    keep: "{{ (groups['celery_worker'] | default([]) + groups['celery_beat'] | default([])) | select('in', site_machine_names)
      | map('extract', hostvars) | map(attribute='celery_app_name') | unique }}"
