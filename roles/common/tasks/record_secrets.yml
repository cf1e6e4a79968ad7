---
# The last task of a role that puts secrets on a host. The record lets later runs refuse an outdated vault.
- name: Create the record of the secrets
  celery_platform.stack._secret_history: {roles: ["{{ __common_role }}"], record: true}
  when: __common_role not in __common_secrets.unchanged | default([])
