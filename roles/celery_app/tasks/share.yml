---
- name: Configure the shared state folders
  celery_platform.stack.shared_state:
    path: "{{ site_app_state }}"
    user: "{{ celery_app_user }}"
    group: "{{ celery_app_shared_group or celery_app_user }}"
    umask: "{{ celery_app_umask }}"
    shared: "{{ celery_app_state_folders | map('regex_replace', '^', site_app_state ~ '/app/') }}"
    directories: "{{ site_app_state_folders + [site_app_state ~ '/tmp'] }}"
  when: __celery_app_shares_state
