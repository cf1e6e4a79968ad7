---
# All hosts, before any of them is switched: what does not start must not become current anywhere.
- name: Check that the application starts with its settings
  celery_revision:
    application: "{{ celery_app_name }}"
    contents: "{{ __celery_app_revision_contents }}"
    check_command: "{{ ['env', 'CELERY_REVISION=next'] + __celery_app_cli + ['check'] + __celery_app_check_options | select }}"
    state: checked
  register: __celery_app_checked
