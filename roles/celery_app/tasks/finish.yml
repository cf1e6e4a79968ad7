---
- name: Wait for the workers that are finishing tasks
  celery_platform.stack.celery_revision:
    application: "{{ celery_app_name }}"
    try_command: "{{ __celery_app.switch_test }}"
    broken_tasks: "{{ 'rollback' if celery_app_deploy_broken_tasks == 'rollback' and __celery_app_rollback is not defined else 'fail' }}"
    program: "{{ '' | celery_platform.stack._command }}"
    links: "{{ __celery_app.links }}"
    releases: "{{ celery_app_home }}/releases"
    keep_releases: "{{ celery_app_keep_releases }}"
    failure_note: "{{ __celery_app.failure_note }}"
    overlap: "{{ celery_worker_overlap }}"
    state: finished
  when: __celery_app_activated.pending | default('') in __celery_app_due | default(['later'])
  register: __celery_app_finished
  # stop.yml reports the failures of all hosts together.
  ignore_errors: true
  ignore_unreachable: true

- name: Stop the run if a host has failed
  ansible.builtin.include_tasks: {file: stop.yml, apply: {tags: [always]}}
  when: __celery_app_finished is failed or __celery_app_finished is unreachable
