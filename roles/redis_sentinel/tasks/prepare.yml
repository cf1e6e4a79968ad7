---
# Ansible masks `settings` in all later output. The last line keeps that text from matching the file in a diff.
- name: Check the new Sentinel configuration and write the ACL file
  celery_platform.stack.redis_prepare:
    server: "{{ __redis_sentinel.server }}"
    settings: "{{ query('ansible.builtin.template', 'celery-platform-sentinel.conf.j2', 'celery-platform-sentinel-secrets.conf.j2')
      | join('\n') }}\n# Candidate"
    users: "{{ lookup('ansible.builtin.template', 'sentinel-users.acl.j2') }}"
    config: "{{ __redis_sentinel.config }}"
    acl: "{{ __redis_sentinel.acl }}"
    base: "{{ __redis.etc }}/sentinel.conf"
    state: "{{ __redis_sentinel.state }}"
    master_name: "{{ redis_sentinel_master }}"
  register: __redis_sentinel_prepared
