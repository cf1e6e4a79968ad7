---
# Saves what Redis holds, encrypted, into a folder on this machine: tasks that wait or are scheduled, dead letters, results. A replica is
# asked, if there is one. What RabbitMQ holds cannot be read without taking it: its quorum queues keep each message on three hosts.
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml
  vars: {__site_assigns_id: true}

- name: Check the inventory
  hosts: "{{ 'celery_platform' if groups['celery_platform'] | default([]) else 'localhost' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check the options, and that the run includes a Redis host
      celery_platform.stack._operation:
        name: backup
        call: backup.require_redis
        facts: {redis: "{{ groups['redis'] | default([]) }}", hosts: "{{ ansible_play_hosts }}"}
      run_once: true

- name: Create a Redis backup on the controller
  hosts: "{{ groups | celery_platform.stack._hosts('redis') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  vars:
    __backup_encrypted: "{{ groups['celery_worker'] | default([]) | map('extract', hostvars)
      | selectattr('celery_app_encryption_keys', 'defined') | selectattr('celery_app_encryption_keys') }}"
    __backup_applications: "{{ __backup_encrypted | map(attribute='celery_app_name') | unique }}"
  tasks:
    - name: Check which hosts are reachable
      ansible.builtin.ping:

    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Create the audit record
      celery_platform.stack.audit_record:

    # A deploy refuses to remove a key that a kept backup needs.
    - name: Read which encryption keys the data needs
      ansible.builtin.import_tasks: ../tasks/survey_brokers.yml
      vars:
        __stored_surveys: "{{ [{'id': 'keys', 'hosts': ansible_play_hosts, 'broker': 'redis', 'local': true, 'data': 'everything',
          'applications': __backup_applications, 'ignore': [], 'results': true}] if __backup_applications else [] }}"

    - name: Create a Redis backup on the controller
      ansible.builtin.import_role:
        name: celery_platform.stack.redis
        tasks_from: backup.yml
        rolespec_validate: false
      vars:
        __redis_backup_key_ids: "{{ __stored_answers | celery_platform.stack.backup_key_ids(__backup_encrypted
          | map(attribute='celery_app_encryption_keys.0')) if __backup_applications else [] }}"

    # A site comes back from these and the backup: the vault, and the CA in pki/.
    - name: Check for uncommitted inventory files
      ansible.builtin.command:
        argv: [git, -C, "{{ __site_environment.directory }}", ls-files, --others, --modified, --exclude-standard]
        expand_argument_vars: false
      delegate_to: localhost
      vars: {ansible_become: false}
      run_once: true
      changed_when: false
      # An inventory need not be in git.
      failed_when: false
      check_mode: false
      register: __backup_changes

    - name: Show uncommitted inventory files
      ansible.builtin.debug:
        msg: "The backup does not include the inventory. Commit these files: {{ __backup_changes.stdout_lines | join(', ') }}"
      run_once: true
      when: __backup_changes.stdout | default('') | length > 0
