---
- name: Install nftables
  ansible.builtin.import_tasks: install.yml
  tags: [firewall_install]

- name: Install the rules with automatic rollback
  celery_platform.stack.firewall_table:
    table: "{{ __firewall.table }}"
    path: "{{ __firewall_file }}"
    content: "{{ lookup('ansible.builtin.template', 'table.nft.j2') }}"
    rollback_seconds: "{{ firewall_rollback_seconds }}"
    state: tried
  register: __firewall_tried
  tags: [firewall_configure]
