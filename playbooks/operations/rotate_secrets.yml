---
# Gives the users of Redis, Sentinel, RabbitMQ, Flower and the proxy new passwords, and the application new keys, without downtime. The
# vault holds both the new ones and those before them until all hosts have the new ones, so a run that was interrupted is finished by the
# next one. The vault stays encrypted as it is.
#   -e rotate_names=<glob>,…   names in the vault; without, all that the services take
- name: Create new secrets in the vault
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_become: false
  tasks:
    - name: Read the site's variables
      ansible.builtin.import_role:
        name: site

    - name: Read which secrets the services take
      ansible.builtin.debug:
        msg:
          passwords: "{{ [redis_requirepass | default('')] + __users | map(attribute='password') }}"
          keys: "{{ celery_app_encryption_keys | default([]) }}"
      vars:
        __users: "{{ site_redis_users + site_rabbitmq_users + monitoring_proxy_users | default([]) + celery_flower_users | default([]) }}"
      no_log: true
      register: __rotate_known

    - name: Create new secrets beside the present ones
      generate_secrets:
        inventory: "{{ inventory_dir }}"
        rotation: begun
        names: "{{ (rotate_names | default('*')).split(',') }}"
        passwords: "{{ ansible_play_hosts | map('extract', hostvars, ['__rotate_known', 'msg', 'passwords']) | flatten | unique | select }}"
        keys: "{{ ansible_play_hosts | map('extract', hostvars, ['__rotate_known', 'msg', 'keys']) | flatten | unique }}"
      run_once: true
      register: __rotate_begun

    - name: Check that there is something to rotate
      ansible.builtin.assert:
        that: __rotate_begun.under_way or __rotate_begun.names | length > 0
        fail_msg: "No secret that the services take is named {{ rotate_names | default('*') }} in group_vars/all/vault.yml."
        quiet: true
      run_once: true

    - name: Show what is rotated
      ansible.builtin.debug:
        msg: "{{ 'Going on with the rotation that was interrupted.' if __rotate_begun.under_way
          else 'New in the vault: ' ~ __rotate_begun.names | join(', ') }}"
      run_once: true

    # Ansible has read the vault before.
    - name: Read the new secrets
      ansible.builtin.set_fact:
        "{{ item.key }}": "{{ item.value }}"
      loop: "{{ __rotate_begun.variables | dict2items }}"
      no_log: true

- name: Configure the new secrets beside the old ones
  import_playbook: ../../site.yml

- name: Remove the old secrets
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  vars:
    ansible_become: false
  tasks:
    - name: Check that all hosts have the new ones
      ansible.builtin.import_tasks: tasks/every_host.yml
      vars:
        every_host_lacks: the new secrets. The present ones hold as well until then

    - name: Remove the previous secrets from the vault
      generate_secrets:
        inventory: "{{ inventory_dir }}"
        rotation: ended
      run_once: true
      register: __rotate_ended

    - name: Read the new secrets without the old ones
      ansible.builtin.set_fact:
        "{{ item.key }}": "{{ item.value }}"
      loop: "{{ __rotate_ended.variables | dict2items }}"
      no_log: true

- name: Configure the new secrets alone
  import_playbook: ../../site.yml
