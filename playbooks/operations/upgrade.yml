---
# Installs what Debian has newer, while the site serves: Redis and RabbitMQ one node after the other, each only while the others can do
# without it, then all other packages host by host. Hosts of the application finish their tasks before. A run that was interrupted is
# finished by the next one. Reboots are left to you: the run says which hosts want one.
- name: Check the deployment status before upgrading
  import_playbook: status.yml

- name: Upgrade Redis
  hosts: redis
  become: true
  gather_facts: false
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: site

    - name: Reload the apt package lists
      ansible.builtin.apt:
        update_cache: true
        lock_timeout: "{{ site_apt_lock_timeout }}"
      environment: "{{ site_apt_environment }}"
      changed_when: false

    - name: Upgrade Redis
      ansible.builtin.import_role:
        name: redis
        tasks_from: upgrade.yml

- name: Upgrade RabbitMQ, and configure all services
  import_playbook: ../../site.yml
  vars:
    rabbitmq_upgrade: true

- name: Upgrade all other packages, host by host
  hosts: all:!~^celery_alias$
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  vars:
    __upgrade_drains: "{{ 'celery_worker' in group_names or 'celery_beat' in group_names }}"
    __upgrade_is_due: "{{ __upgrade_planned.stdout is search('(?m)^Inst ') }}"
  tasks:
    - name: Check that no earlier host became unreachable
      ansible.builtin.import_role:
        name: common
        tasks_from: turn.yml

    - name: Read the shared variables
      ansible.builtin.import_role:
        name: site

    # By itself: a check updates no lists.
    - name: Reload the apt package lists
      ansible.builtin.apt:
        update_cache: true
        lock_timeout: "{{ site_apt_lock_timeout }}"
      environment: "{{ site_apt_environment }}"
      changed_when: false

    - name: Check for package upgrades
      ansible.builtin.apt: &upgrade
        upgrade: safe
        # aptitude, where there is one, tells what it would do in other words.
        force_apt_get: true
        # Also where the host's apt is configured to remove unused packages.
        fail_on_autoremove: true
        lock_timeout: "{{ site_apt_lock_timeout }}"
      environment: "{{ site_apt_environment }}"
      check_mode: true
      changed_when: false
      register: __upgrade_planned

    - name: Drain the host
      celery_drain:
        state: drained
        note: for an upgrade, since {{ now(utc=true, fmt='%Y-%m-%d %H:%M') }} UTC
      # Where nothing is due, this only tells whether it is drained already.
      check_mode: "{{ ansible_check_mode or not __upgrade_is_due }}"
      changed_when: __upgrade_is_due
      when: __upgrade_drains
      register: __upgrade_drained

    - name: Install package upgrades
      ansible.builtin.apt: *upgrade
      environment: "{{ site_apt_environment }}"
      when: __upgrade_is_due

    # Also one that an earlier run has left drained; not where somebody else has drained it.
    - name: Undrain the host
      celery_drain:
        state: active
      when:
        - __upgrade_drains
        - __upgrade_drained.note is match('for an upgrade')

    # The file is only written where unattended-upgrades is installed; the link leads to the newest kernel.
    - name: Check whether the host needs a reboot
      ansible.builtin.stat:
        path: "{{ item }}"
        get_checksum: false
      loop: [/run/reboot-required, /vmlinuz]
      register: __upgrade_reboot

    - name: Read whether the host needs a reboot
      ansible.builtin.set_fact:
        __upgrade_needs_reboot: "{{ __upgrade_reboot.results[0].stat.exists or (__upgrade_reboot.results[1].stat.exists
          and __upgrade_reboot.results[1].stat.lnk_source | basename != 'vmlinuz-' ~ ansible_facts['kernel']) }}"

- name: Show which hosts need a reboot
  hosts: all
  gather_facts: false
  vars:
    __waiting: "{{ ansible_play_hosts | map('extract', hostvars) | selectattr('__upgrade_needs_reboot', 'defined')
      | selectattr('__upgrade_needs_reboot') | map(attribute='inventory_hostname') }}"
  tasks:
    - name: Show which hosts need a reboot
      ansible.builtin.debug:
        msg: "Reboot these hosts one at a time (see docs/runbooks/UpgradePackages.md): {{ __waiting | join(', ') }}"
      when: __waiting | length > 0
      run_once: true
