---
- name: Start the services with the new revision
  celery_revision:
    application: "{{ celery_app_name }}"
    user: "{{ celery_app_user }}"
    writable_paths: "{{ celery_app_writable_paths }}"
    try_command: "{{ __celery_app_round_trip if 'celery_worker' in group_names else [] }}"
    links: "{{ __celery_app_links }}"
    releases: "{{ celery_app_home }}/releases"
    keep_releases: "{{ celery_app_keep_releases }}"
    state: active
