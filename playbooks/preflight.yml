---
# Judges all settings of all hosts before the first change: a mistake stops the run here, in one message.
# With check_settings_without_hosts, for a lab whose hosts are not there yet, what only they can tell is left out.
- name: Check the inventory before a host is contacted
  # Without any host, Ansible would skip every play and report success.
  hosts: "{{ 'all' if groups['all'] else 'localhost' }}"
  gather_facts: false
  any_errors_fatal: true
  tags: [always]
  tasks:
    # A lab's hosts have no address yet, but one that stands for it.
    - name: Check that no example is left
      check_inventory:
      run_once: true
      when: not check_settings_without_hosts | default(false)

- name: Check which hosts answer
  hosts: all
  gather_facts: "{{ not check_settings_without_hosts | default(false) }}"
  gather_subset: ["!all", "!min", distribution, dns, env, hardware, network, platform, python, virtual]
  tags: [always]
  vars:
    # The environment of the connection, which sudo would drop, tells where this run comes from: roles/firewall.
    ansible_become: false
  tasks:
    - name: Show which hosts are left out
      ansible.builtin.debug:
        msg: |-
          No answer from {{ ansible_play_hosts_all | reject('in', ansible_play_hosts) | join(', ') }}: left as
          {#- #} {{ 'it is' if ansible_play_hosts_all | length - ansible_play_hosts | length == 1 else 'they are' }}.
          {#- #} All other hosts are served. Run again when the rest is back.
      run_once: true
      when: ansible_play_hosts | length < ansible_play_hosts_all | length

- name: Check all settings before anything is changed
  hosts: all
  gather_facts: false
  any_errors_fatal: true
  tags: [always]
  vars:
    check_settings_collect: true
  tasks:
    - name: Check the hosts and the settings of all their roles
      ansible.builtin.import_role:
        name: common
        tasks_from: preflight.yml
      vars:
        common_roles: "{{ site_roles }}"

    # With settings that are wrong it could not be told.
    - name: Check RabbitMQ's definitions against the cluster
      ansible.builtin.include_role:
        name: rabbitmq
        tasks_from: compare.yml
      when:
        - not check_settings_without_hosts | default(false)
        - inventory_hostname == groups['rabbitmq'] | default([]) | select('in', ansible_play_hosts) | first | default('')
        - ansible_facts['settings_problems'] | length == 0

    - name: Check the findings of all hosts
      ansible.builtin.set_fact:
        __problems: "{{ __found | reject('search', __needs_hosts) if check_settings_without_hosts | default(false) else __found }}"
      vars:
        __found: "{{ ansible_play_hosts | map('extract', hostvars)
          | map(attribute='ansible_facts.settings_problems', default=[]) | flatten | unique }}"
        # Without hosts, what needs a fact, a probe's result or an address cannot be judged yet.
        __needs_hosts: '^(ansible_\w+ is not set|\S+ cannot be (judged: |read\.))'
      run_once: true

    - name: Check that no setting is wrong
      ansible.builtin.fail:
        msg: |-
          {{ __problems | length }} {{ 'setting is' if __problems | length == 1 else 'settings are' }} wrong;
          {#- #} nothing was changed on any host.

          {% for problem in __problems | grouped_problems %}
          {{ problem }}

          {% endfor %}
      when: __problems | length > 0
      run_once: true

- name: Check that the application can be packed
  hosts: celery_worker:celery_beat
  gather_facts: false
  any_errors_fatal: true
  tags: [always]
  tasks:
    - name: Create the application's archive
      ansible.builtin.import_role:
        name: celery_app
        tasks_from: pack.yml
