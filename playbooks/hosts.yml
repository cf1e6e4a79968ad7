---
# Collects the hosts that the other playbooks work on in the group celery_platform. The inventory's other hosts are neither validated nor
# changed. Each playbook that needs the group imports this one, and only the first import matches any host.
- name: Read which hosts belong to the deployment
  hosts: "{{ '!all' if 'celery_platform_selected' in groups else 'all' }}"
  vars_files: "{{ lookup('celery_platform') }}"
  gather_facts: false
  tags: [always]
  vars:
    ansible_become: false
    # Every released version leaves at least one of these on a host that has services. All are visible without root.
    __traces: >-
      /var/lib/celery-platform /etc/celery-producer /etc/celery-monitor /var/lib/log-forwarder /etc/systemd/system/nftables-celery.service
      /etc/systemd/system/*.service.d/celery-platform.conf /etc/systemd/system/celery-*.service.d/platform.conf
      /etc/apt/apt.conf.d/*celery-platform
  tasks:
    - name: Read the shared variables
      ansible.builtin.import_role:
        name: celery_platform.stack.site

    # Unlike group_by, this includes the hosts that --limit excludes.
    - name: Create the group celery_platform
      ansible.builtin.add_host:
        name: "{{ item }}"
        groups: [celery_platform, celery_platform_selected]
      loop: "{{ site_assigned_hosts }}"
      changed_when: false

    # A host that has left its groups may still run services and hold tasks. Other hosts may have no Python, and no login for this run.
    - name: Check other hosts for services of an earlier run
      ansible.builtin.raw: sh -c 'for path in {{ __traces }}; do [ ! -e "$path" ] || echo deployed; done'
      timeout: 60
      check_mode: false
      changed_when: false
      # A missing connection plugin or password for one of these hosts must not stop the run.
      ignore_errors: true
      ignore_unreachable: true
      register: __earlier_run
      when:
        - "'celery_platform' not in group_names"
        - not check_settings_without_hosts | default(false)

    - name: Read which hosts have left their groups
      ansible.builtin.group_by:
        key: celery_platform
      changed_when: false
      when: "'deployed' in __earlier_run.stdout_lines | default([])"
