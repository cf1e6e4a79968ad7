---
# Gives the users of Redis, Sentinel, RabbitMQ, Flower and the proxy new passwords, and the application new keys, without downtime. The
# vault holds both the new ones and those before them until all hosts have the new ones, so a run that was interrupted is finished by the
# next one. The vault stays encrypted as it is.
#   -e rotate_names=<glob>,…   names in the vault; without, all that the services take
#   -e rotate_pause=true       stop while the old secrets are still valid, to update clients that the inventory does not manage
- name: Check that the inventory is deployed
  import_playbook: deployed.yml

- name: Create new secrets in the vault
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_become: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    - name: Read the secrets that the services use
      ansible.builtin.debug:
        msg:
          passwords: "{{ [redis_requirepass | default('')] + __users | map(attribute='password') }}"
          keys: "{{ celery_app_encryption_keys | default([]) }}"
      vars:
        __users: "{{ site_redis_users + site_rabbitmq_users + monitoring_proxy_users | default([]) + celery_flower_users | default([]) }}"
      no_log: true
      register: __rotate_known

    - name: Create new secrets alongside the current secrets
      celery_platform.stack.generate_secrets:
        inventory: "{{ inventory_dir }}"
        rotation: begun
        names: "{{ (rotate_names | default('*')).split(',') }}"
        passwords: "{{ ansible_play_hosts | map('extract', hostvars, ['__rotate_known', 'msg', 'passwords']) | flatten | unique | select }}"
        keys: "{{ ansible_play_hosts | map('extract', hostvars, ['__rotate_known', 'msg', 'keys']) | flatten | unique }}"
      run_once: true
      register: __rotate_begun

    - name: Check that at least one secret matches
      ansible.builtin.assert:
        that: __rotate_begun.under_way or __rotate_begun.names | length > 0
        fail_msg: "No rotatable secret in group_vars/all/vault.yml matches {{ rotate_names
          | default('*') }}. Check the value of {{ 'SECRETS' | celery_platform.stack.commands('rotate') }}."
        quiet: true
      run_once: true

    - name: Show the names of the rotated secrets
      ansible.builtin.debug:
        msg: "{{ 'Resuming the interrupted rotation.' if __rotate_begun.under_way
          else 'Generated new values for: ' ~ __rotate_begun.names | join(', ') }}"
      run_once: true

    # Ansible has read the vault before.
    - name: Read the new secrets
      ansible.builtin.set_fact:
        "{{ item.key }}": "{{ item.value }}"
      loop: "{{ __rotate_begun.variables | dict2items }}"
      no_log: true

- name: Configure services to accept old and new secrets
  import_playbook: ../site.yml
  vars:
    site_keep_release: true

- name: Remove the old secrets
  hosts: ~^celery_platform$
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_become: false
  tasks:
    - name: Check that all hosts have the new secrets
      ansible.builtin.import_tasks: tasks/every_host.yml
      vars:
        every_host_lacks: the new secrets. The old secrets remain valid

    - name: Show how to finish the rotation
      ansible.builtin.debug:
        msg: >-
          Paused. The new secrets are in the vault, and the old secrets are still valid. Update your other clients, then run
          `{{ 'make rotate' | celery_platform.stack.commands }}` without {{ 'PAUSE' | celery_platform.stack.commands('rotate') }}.
          RabbitMQ accepts one password per user, so it switches to the new passwords only then.
      when: rotate_pause | default(false) | bool
      run_once: true

    - name: Stop before the old secrets are revoked
      ansible.builtin.meta: end_host
      when: rotate_pause | default(false) | bool

    - name: Remove the previous secrets from the vault
      celery_platform.stack.generate_secrets:
        inventory: "{{ inventory_dir }}"
        rotation: ended
      run_once: true
      register: __rotate_ended

    - name: Read the updated vault
      ansible.builtin.set_fact:
        "{{ item.key }}": "{{ item.value }}"
      loop: "{{ __rotate_ended.variables | dict2items }}"
      no_log: true

- name: Configure services to accept only the new secrets
  import_playbook: ../site.yml
  vars:
    site_keep_release: true
  when: not rotate_pause | default(false) | bool
