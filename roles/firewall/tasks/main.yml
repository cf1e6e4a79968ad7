---
- name: Check the settings and install the packages
  ansible.builtin.import_tasks: ../../common/tasks/enter.yml
  vars: {__common_role: firewall}
  tags: [firewall, firewall_preflight, firewall_install]

- name: Configure the firewall
  ansible.builtin.include_tasks:
    file: "{{ firewall_state }}.yml"
    apply:
      tags: [firewall]
  when: firewall_state == 'present' or __firewall.unit_file in __probe.paths
  tags: [firewall, firewall_install, firewall_configure]

# Clients that have no firewall run this check too.
- name: Check the new rules from the brokers' clients
  ansible.builtin.include_tasks:
    file: prove.yml
    apply:
      tags: [firewall, firewall_configure]
  when:
    - not ansible_check_mode and ansible_play_batch | length > 1
    - ansible_play_batch | map('extract', hostvars) | map(attribute='__firewall_tried.changed', default=false) is any
  tags: [firewall, firewall_configure]

- name: Install the rules permanently
  ansible.builtin.include_tasks:
    file: configure.yml
    apply:
      tags: [firewall, firewall_configure]
  when: firewall_state == 'present'
  tags: [firewall, firewall_configure]
