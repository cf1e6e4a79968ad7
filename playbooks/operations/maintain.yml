---
# Renews and loads the certificates, takes the backup if one is configured, and shows the status. Run it daily. It deploys nothing.
- name: Read which hosts belong to the deployment
  import_playbook: ../stages/identity.yml
  vars: {__site_assigns_id: true}

- name: Replace the certificates that are due, and load them
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Check which hosts are reachable
      ansible.builtin.ping:

    - name: Create the deploy lock
      celery_platform.stack.deploy_lock:
      tags: [always]

    - name: Replace and load the certificates
      when: "'pki' in group_names and 'celery_alias' not in group_names"
      block:
        - name: Replace the certificates that are due
          ansible.builtin.import_role:
            name: celery_platform.stack.pki
            tasks_from: extend.yml
            rolespec_validate: false
          when: pki_private_ca | bool

        - name: Reload the certificates
          celery_platform.stack._load_certificates: &load
            ca: "{{ pki_ca_file }}"
            host: "{{ __pki.loaded.host }}"
            client: "{{ __pki.loaded.client }}"
            names: "{{ __pki.loaded.names }}"
            units: "{{ __pki.loaded.units }}"
            passwords: "{{ __redis.passwords if 'redis' in group_names or 'redis_sentinel' in group_names else [] }}"
          register: __maintain_load
          when: not (ansible_check_mode and __pki_renewal.files | default([]))
      rescue:
        - name: Read the error
          ansible.builtin.set_fact:
            __maintain_error: "{{ ansible_failed_result.msg | default(ansible_failed_task.name ~ ' failed.') }}"

# After every Redis, because a restarted Sentinel would consider a master with an expired certificate to be down.
- name: Restart the Sentinels that have an old certificate
  hosts: "{{ groups | celery_platform.stack._hosts('pki') }}"
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  become: true
  gather_facts: false
  serial: 1
  # The loss of a host in its turn would end the playbook before the backup.
  ignore_unreachable: true
  vars:
    __hosts: "{{ groups['pki'] | map('extract', hostvars) }}"
    __results: "{{ __hosts | map(attribute='__maintain_load', default={}) + __hosts | map(attribute='__maintain_sentinel', default={}) }}"
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Restart Sentinel unless another has failed
      celery_platform.stack._load_certificates:
        <<: *load
        sentinel: true
      register: __maintain_sentinel
      when:
        - __maintain_load.sentinel | default('') == 'pending'
        - "'failed' not in __results | map(attribute='sentinel', default='')"
        - __results | selectattr('unreachable', 'defined') | length == 0

- name: Show the state of the certificates
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Create the report
      celery_platform.stack._operation:
        name: maintain
        call: maintain.report
        facts:
          recipients: "{{ __site.backup_recipients | select('in', ansible_play_hosts) | map('extract', __site.backup_recipients) }}"
          check: "{{ ansible_check_mode }}"
        by_host:
          renewals: __pki_renewal
          loads: __maintain_load
          sentinels: __maintain_sentinel
          errors: __maintain_error
      run_once: true
      register: __maintain

    - name: Show the report
      ansible.builtin.debug:
        msg: "{{ __maintain.text }}"
      run_once: true
      when: __maintain.text != ''

- name: Create the backup
  import_playbook: backup.yml
  when: __maintain.backs_up | default(false)

# `celery-stack` shows the status itself, so that it appears even after a failed backup has ended this playbook.
- name: Show the status
  import_playbook: status.yml
  tags: [maintain_status]

- name: Check the outcome
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  strategy: linear
  gather_facts: false
  tasks:
    - name: Check that the certificates have no problem
      ansible.builtin.fail:
        msg: The certificates need attention. See the lines above that begin with PROBLEM.
      run_once: true
      when: __maintain.problems | default(false)
