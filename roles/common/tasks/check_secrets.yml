---
# enter.yml includes this check, but tags such as redis_configure skip enter.yml and still write secrets.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: ["{{ __common_role }}"]}
  when: __common_role not in __common_secrets.unchanged | default([])
  tags: ["{{ __site_covered | default([]) }}"]
