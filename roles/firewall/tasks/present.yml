---
- name: Install the units that load the rules at boot
  celery_platform.stack.config_files:
    files:
      - {path: "{{ __firewall.unit_file }}", source: "system/{{ __firewall.unit }}"}
      - {path: /etc/systemd/system/nftables.service.d/nftables-celery.conf, source: system/nftables.service.d/nftables-celery.conf}
  register: __firewall_units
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
