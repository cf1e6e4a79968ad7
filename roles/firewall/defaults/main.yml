---
# Whether the host drops what no flow lets in: present or absent.
firewall_state: absent
# Where ssh may come from: groups, hosts, networks, or everywhere. Its port is the one that Ansible comes by.
firewall_ssh_sources: [everywhere]
# The site's own flows, beside those of the services (redis_flows, ...). Each: name, port, from (a list of groups,
# hosts, networks, or everywhere), and optionally to (groups or hosts; all if unset) and protocol (tcp or udp).
firewall_flows: []
# Ports on which services listen that nobody else is to reach: the first run with the firewall refuses to close any others.
firewall_closed_ports: []
# Rules in nft's own language, judged before all flows, for new connections only: "ip saddr 192.0.2.0/24 drop".
firewall_extra_rules: []
# Connections that another host may have to one port at a time. Redis ends none that has not logged in, and takes 10000 in all.
firewall_connections: 2000
# Addresses or names that the packets of this host come from, where they are not site_internal_address. Set per host.
firewall_addresses: ["{{ site_internal_address }}"]
# Seconds after which new rules are taken back, unless a new ssh connection came through by half of them.
firewall_rollback_seconds: 60
