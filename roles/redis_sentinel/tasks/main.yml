---
- name: Check the settings and install the packages
  ansible.builtin.include_role:
    name: celery_platform.stack.common
    tasks_from: prepare.yml
    apply:
      tags: [always]
  vars:
    # What a team's own certificate needs depends on this role, so it is checked here too.
    common_roles: "{{ ['redis_sentinel'] + (['pki'] if 'pki' in group_names and not pki_private_ca | bool else []) }}"
  when: __common_packages is not defined or 'redis_sentinel' not in __probe.roles
  tags: [redis_sentinel, redis_sentinel_preflight, redis_sentinel_install, "{{ __site_covered | default([]) }}"]

# Tags can skip the preflight.
- name: Check for revoked secrets
  celery_platform.stack._secret_history: {roles: [redis_sentinel]}
  when: "'redis_sentinel' not in __common_secrets.unchanged | default([])"
  tags: [redis_sentinel, redis_sentinel_configure, redis_sentinel_start, "{{ __site_covered | default([]) }}"]

- name: Show the files that a new Sentinel would get
  ansible.builtin.include_tasks:
    file: configure.yml
    apply:
      tags: [always]
  when: ansible_check_mode and __redis_sentinel.package in __probe.missing_packages
  tags: [redis_sentinel, redis_sentinel_configure]

# A check on a bare host ends here: what follows needs the package's user and folders.
- name: Configure and run Sentinel
  when: not ansible_check_mode or __redis_sentinel.package not in __probe.missing_packages
  tags: [redis_sentinel]
  block:
    - name: Check the new Sentinel configuration and write the ACL file
      celery_platform.stack.redis_prepare:
        server: "{{ __redis_sentinel.server }}"
        settings: "{{ query('ansible.builtin.template', 'celery-platform-sentinel.conf.j2', 'celery-platform-sentinel-secrets.conf.j2')
          | join('\n') }}"
        users: "{{ lookup('ansible.builtin.template', 'sentinel-users.acl.j2') }}"
        config: "{{ __redis_sentinel.config }}"
        acl: "{{ __redis_sentinel.acl }}"
        base: "{{ __redis.etc }}/sentinel.conf"
        state: "{{ __redis_sentinel.state }}"
        master_name: "{{ redis_sentinel_master }}"
      register: __redis_sentinel_prepared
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

    # Outside the block, since the progress callback shows no failure from within it.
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
  celery_platform.stack._secret_history: {roles: [redis_sentinel], record: true}
  when: "'redis_sentinel' not in __common_secrets.unchanged | default([])"
  tags: [redis_sentinel, redis_sentinel_configure]
