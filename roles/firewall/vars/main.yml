---
__firewall_table_name: inet celery_platform
__firewall_file: /etc/nftables.d/celery_platform.nft
__firewall_unit: nftables-celery.service
# The first of our files to come, and the last to go.
__firewall_unit_file: "/etc/systemd/system/{{ __firewall_unit }}"

# Client's address, its port, own address, own port; none where the connection is not by ssh.
__firewall_connection: "{{ ansible_facts['__firewall_session'].fields | default([]) }}"
__firewall_ssh:
  - name: ssh
    port: "{{ __firewall_connection[3] | default(ansible_port | default(22)) }}"
    from: "{{ firewall_ssh_sources }}"
__firewall_declared: "{{ {} if firewall_state == 'absent' else {'firewall_ssh_sources': __firewall_ssh} | combine(site_flows) }}"
__firewall_resolved: "{{ __firewall_declared | celery_platform.stack.resolved_flows(inventory_hostname, hostvars, groups, site_groups) }}"
__firewall_unknown_hosts: "{{ __firewall_resolved.problems | selectattr('variable', 'eq', 'ansible_host') }}"
__firewall_wrong_flows: "{{ __firewall_resolved.problems | rejectattr('variable', 'eq', 'ansible_host') }}"
# What other hosts reach now, and would no longer.
__firewall_lost_ports: "{{ __common_probe.host.listening
  | celery_platform.stack.lost_ports(__firewall_resolved.flows, firewall_closed_ports) }}"
__firewall_content: "{{ lookup('ansible.builtin.template', 'table.nft.j2') }}"
