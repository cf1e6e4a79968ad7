---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Whether the firewall is installed. If it is, the host drops incoming packets that no flow allows. Choices: present, absent.
firewall_state: absent
# Allowed sources of SSH connections, as inventory groups, hosts, networks or `everywhere`. The rule applies to the port that Ansible
# connects to.
firewall_ssh_sources: [everywhere]
# Inbound connections to allow, in addition to the flows that the roles declare.
#   name: Label that is shown next to the flow's packet counter. Up to 60 letters, digits, spaces and `._:/-`. Required.
#   port: Destination port, 1 to 65535. Required.
#   protocol: Transport protocol of the flow. Choices: tcp, udp.
#   from: Allowed sources, as inventory groups, hosts, networks or `everywhere`. Required.
#   to: Inventory groups and hosts that accept the flow. Defaults to all hosts.
firewall_flows: []
# Listening ports that the firewall is allowed to close. The first run with the firewall fails if it would close any other listening port.
firewall_closed_ports: []
# Additional rules in nftables syntax. They are evaluated before the flows and apply only to new connections. An example is `ip saddr
# 192.0.2.0/24 drop`.
firewall_extra_rules: []
# Maximum number of concurrent connections from one remote host to one port. The limit protects Redis, which accepts 10000 connections in
# total and never closes unauthenticated connections.
firewall_connections: 2000
# Source addresses or DNS names of the host's outgoing packets, if they differ from `site_internal_address`. Set this per host.
firewall_addresses: ["{{ site_internal_address }}"]
# Seconds until new rules are rolled back, 10 to 600. The rollback is cancelled if a new SSH connection succeeds within half of this time.
firewall_rollback_seconds: 60
