---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: redis_sentinel}
  tags: [redis_sentinel, redis_sentinel_preflight, redis_sentinel_install]

- name: Check for revoked secrets
  ansible.builtin.import_tasks: ../../common/tasks/check_secrets.yml
  vars: {__common_role: redis_sentinel}
  tags: [redis_sentinel, redis_sentinel_configure, redis_sentinel_start]

- name: Show the files that a new Sentinel would get
  ansible.builtin.include_tasks:
    file: configure.yml
    apply:
      tags: [always]
  when: ansible_check_mode and not __redis_sentinel.was_installed
  tags: [redis_sentinel, redis_sentinel_configure]

# In check mode, a new host stops here: these tasks need the package's account and directories.
- name: Configure and run Sentinel
  when: not ansible_check_mode or __redis_sentinel.was_installed
  tags: [redis_sentinel]
  block:
    - name: Check the new configuration
      ansible.builtin.import_tasks: prepare.yml
      tags: [redis_sentinel_configure]

    - name: Configure and start Sentinel
      block:
        - name: Configure Sentinel
          ansible.builtin.import_tasks: configure.yml
          tags: [redis_sentinel_configure]

        - name: Start Sentinel
          ansible.builtin.import_tasks: start.yml
          tags: [redis_sentinel_start]
      rescue:
        - name: Read the error
          ansible.builtin.set_fact:
            __redis_sentinel_failure: "{{ ansible_failed_result.msg | default('Sentinel failed on another host.') }}"
          tags: [redis_sentinel_configure, redis_sentinel_start]

    # This task also reports the failure. The progress callback shows no failure of a block that has a rescue.
    - name: Restore the previous configuration of Sentinel
      celery_platform.stack.redis_rollback:
        service: "{{ __redis_sentinel.service }}"
        acl: "{{ __redis_sentinel.acl }}"
        transactions: [redis-sentinel]
        fault: "{{ __redis_sentinel_prepared.fault | default('') }}"
        reason: "{{ __redis_sentinel_failure }}"
      when: __redis_sentinel_failure is defined
      tags: [redis_sentinel_configure, redis_sentinel_start]

- name: Create the record of the secrets
  ansible.builtin.import_tasks: ../../common/tasks/record_secrets.yml
  vars: {__common_role: redis_sentinel}
  tags: [redis_sentinel, redis_sentinel_configure]
