---
- name: Start the services with the new revision
  celery_platform.stack.celery_revision:
    application: "{{ celery_app_name }}"
    user: "{{ celery_app_user }}"
    writable_paths: "{{ celery_app_writable_paths }}"
    try_command: "{{ __celery_app.switch_test }}"
    broken_tasks: "{{ 'rollback' if celery_app_deploy_broken_tasks == 'rollback' and __celery_app_rollback is not defined else 'fail' }}"
    program: "{{ '' | celery_platform.stack._command }}"
    links: "{{ __celery_app.links }}"
    releases: "{{ celery_app_home }}/releases"
    keep_releases: "{{ celery_app_keep_releases }}"
    rollback: "{{ __celery_app_rollback | default(omit) }}"
    deploy_commands: "{{ omit if __celery_app_rollback is defined
      else __celery_app.fleet_commands if __celery_app.joins else celery_app_deploy_commands | map('hash', 'sha256') }}"
    keep_release: "{{ site_keep_release }}"
    failure_note: "{{ __celery_app.failure_note }}"
    overlap: "{{ celery_worker_overlap }}"
    wait: false
    state: active
  register: __celery_app_activated
  # stop.yml reports the failures of all hosts together.
  ignore_errors: true
  ignore_unreachable: true

- name: Stop the run if a host has failed
  ansible.builtin.include_tasks: {file: stop.yml, apply: {tags: [always]}}
  when: __celery_app_activated is failed or __celery_app_activated is unreachable

- name: Wait for busy workers, and update the host's records
  ansible.builtin.include_tasks: after_switch.yml
  when: >-
    __celery_app_activated.finishing | default([]) | length > 0 or __celery_app_activated.pending | default('') != ''
    or (__celery_app_rollback is not defined and 'celery_app' not in __common_secrets.unchanged | default([]))
    or __celery_app.shares_state
