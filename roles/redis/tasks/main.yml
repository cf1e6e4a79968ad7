---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: redis}
  tags: [redis, redis_preflight, redis_install]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: redis}
  tags: [redis, redis_configure, redis_start]

- name: Show the files that a new Redis would get
  ansible.builtin.include_tasks:
    file: configure.yml
    apply:
      tags: [always]
  when: ansible_check_mode and not __redis.was_installed
  tags: [redis, redis_configure]

# In check mode, a new host stops here: these tasks need the package's account and directories.
- name: Configure and run Redis
  when: not ansible_check_mode or __redis.was_installed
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

    # This task also reports the failure. The progress callback shows no failure of a block that has a rescue.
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
  ansible.builtin.import_tasks: backups.yml
  tags: [redis, redis_configure]

- name: Create the record of the secrets
  ansible.builtin.import_tasks: ../../common/tasks/record_secrets.yml
  vars: {__common_role: redis}
  tags: [redis, redis_configure]
