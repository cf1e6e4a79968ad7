---
- name: Configure the companions
  celery_platform.stack.config_files:
    files: "{{ __units | selectattr('path', 'search', '[.]service$') | map('combine', {'template': 'companion.service.j2'})
      + __units | selectattr('path', 'search', '[.]timer$') | map('combine', {'template': 'companion.timer.j2'}) }}"
  vars:
    __units: "{{ __celery_app.companions | celery_platform.stack._companion_units(__celery_app.units, __celery_app.next) }}"
  when: celery_app_companions | length > 0 and __units | length > 0
