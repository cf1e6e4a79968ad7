---
# vm.overcommit_memory=1 lets Redis fork when memory is nearly full. A value that the host sets itself is kept.
- name: Configure memory overcommit
  ansible.posix.sysctl:
    name: vm.overcommit_memory
    value: "1"
    sysctl_file: "{{ __redis_sysctl_file }}"
  when:
    - redis_kernel_settings
    - not __redis.in_container
    - __redis.setup.overcommit | reject('eq', __redis_sysctl_file) | length == 0

- name: Show kernel settings that containers cannot change
  ansible.builtin.debug:
    msg: "{{ inventory_hostname }} is a container and cannot change kernel settings. Set vm.overcommit_memory=1 on the container's host."
  when:
    - redis_kernel_settings
    - __redis.in_container

# Ansible masks `settings` in all later output. The last line keeps that text from matching the file in a diff.
- name: Check the new Redis configuration and write the ACL file
  celery_platform.stack.redis_prepare:
    server: "{{ __redis.server }}"
    settings: "{{ query('ansible.builtin.template', 'celery-platform.conf.j2', 'celery-platform-secrets.conf.j2')
      | select | join('\n') }}\n# Candidate"
    users: "{{ lookup('ansible.builtin.template', 'users.acl.j2') }}"
    config: "{{ __redis.config }}"
    acl: "{{ __redis.acl }}"
    base: "{{ __redis.base }}"
    base_copy: "{{ __redis.base_copy }}"
    state: "{{ __redis.state }}"
    keep_default_login: "{{ redis_keep_default_login }}"
  register: __redis_prepared

- name: Check the new cache configuration and write the ACL file
  celery_platform.stack.redis_prepare:
    server: "{{ __redis.cache_server }}"
    settings: "{{ lookup('ansible.builtin.template', 'celery-platform-cache.conf.j2') }}\n# Candidate"
    users: "{{ lookup('ansible.builtin.template', 'cache-users.acl.j2') }}"
    config: "{{ __redis.cache_config }}"
    acl: "{{ __redis.cache_acl }}"
    owners: "{{ __redis.cached_applications }}"
  register: __redis_cache_prepared
  when: __redis.has_cache
