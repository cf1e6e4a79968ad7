---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    # What a team's own certificate needs depends on this role, so it is checked here too.
    common_roles: "{{ ['redis'] + (['pki'] if 'pki' in group_names and not pki_private_ca | bool else []) }}"
  when: __common_packages is not defined or 'redis' not in __probe.roles
  tags: [redis, redis_preflight, redis_install, "{{ __site_covered | default([]) }}"]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [redis]}
  when: "'redis' not in __common_secrets.unchanged | default([])"
  tags: [redis, redis_configure, redis_start, "{{ __site_covered | default([]) }}"]

- name: Show the files that a new Redis would get
  ansible.builtin.include_tasks:
    file: configure.yml
    apply:
      tags: [always]
  when: ansible_check_mode and __redis.package in __probe.missing_packages
  tags: [redis, redis_configure]

# A check on a bare host ends here: what follows needs the package's user and folders.
- name: Configure and run Redis
  when: not ansible_check_mode or __redis.package not in __probe.missing_packages
  tags: [redis]
  block:
    - name: Check the new configuration
      ansible.builtin.import_tasks: prepare.yml
      tags: [redis_configure]

    - name: Configure and start Redis
      block:
        - name: Configure Redis
          ansible.builtin.import_tasks: configure.yml
          tags: [redis_configure]

        - name: Start Redis
          ansible.builtin.import_tasks: start.yml
          tags: [redis_start]
      rescue:
        - name: Read the error
          ansible.builtin.set_fact:
            __redis_failure: "{{ ansible_failed_result.msg | default('Redis failed on another host.') }}"
          tags: [redis_configure, redis_start]

    # Outside the block, since the progress callback shows no failure from within it.
    - name: Restore the previous configuration of Redis
      celery_platform.stack.redis_rollback:
        service: "{{ __redis.service }}"
        acl: "{{ __redis.acl }}"
        transactions: "{{ ['redis'] if __redis_cache_prepared.fault | default('') else ['redis', 'redis-cache'] }}"
        fault: "{{ __redis.fault }}"
        reason: "{{ __redis_failure }}"
      when: __redis_failure is defined
      tags: [redis_configure, redis_start]

- name: Configure backup monitoring
  ansible.builtin.import_role:
    name: celery_platform.stack.common
    tasks_from: backup_record.yml
  when: redis_backup_recipients | length > 0 or __site_backup_record in __probe.paths
  tags: [redis, redis_configure]

- name: Create the record of the secrets
  celery_platform.stack._secret_history: {roles: [redis], record: true}
  when: "'redis' not in __common_secrets.unchanged | default([])"
  tags: [redis, redis_configure]
