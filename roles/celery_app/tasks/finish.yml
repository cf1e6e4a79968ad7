---
- name: Wait for the workers that are finishing tasks
  celery_platform.stack.celery_revision:
    application: "{{ celery_app_name }}"
    try_command: "{{ __celery_app.switch_test }}"
    program: "{{ '' | celery_platform.stack._command }}"
    links: "{{ __celery_app.links }}"
    releases: "{{ celery_app_home }}/releases"
    keep_releases: "{{ celery_app_keep_releases }}"
    failure_note: "{{ __celery_app.failure_note }}"
    overlap: "{{ celery_worker_overlap }}"
    state: finished
  when: __celery_app_activated.pending | default('') in __celery_app_due | default(['later'])
