---
- name: Remove the rules
  celery_platform.stack.firewall_table:
    table: "{{ __firewall.table }}"
    path: "{{ __firewall_file }}"
    state: absent

- name: Stop the unit
  ansible.builtin.systemd_service:
    name: "{{ __firewall.unit }}"
    state: stopped
    enabled: false

- name: Remove the unit and the drop-in
  celery_platform.stack.config_files:
    files:
      - {path: /etc/systemd/system/nftables.service.d/nftables-celery.conf, state: absent}
      - {path: "{{ __firewall.unit_file }}", state: absent}

- name: Reload systemd
  ansible.builtin.systemd_service:
    daemon_reload: true
