---
argument_specs:
  main:
    short_description: Blocks incoming traffic that no service has declared
    description:
      - Installs an nftables table that drops all incoming packets except SSH and the flows declared by the roles and the inventory. New
        rules are rolled back unless a new SSH connection succeeds.
    options:
      firewall_state:
        description: Whether the firewall is installed. If it is, the host drops incoming packets that no flow allows.
        type: str
        choices: [present, absent]
        default: absent
      firewall_ssh_sources:
        description: >-
          Allowed sources of SSH connections, as inventory groups, hosts, networks or C(everywhere). The rule applies to the port that
          Ansible connects to.
        type: list
        elements: str
        default: [everywhere]
      firewall_flows:
        description: Inbound connections to allow, in addition to the flows that the roles declare.
        type: list
        elements: dict
        default: []
        options:
          name:
            description: Label that is shown next to the flow's packet counter. Up to 60 letters, digits, spaces and C(._:/-).
            type: str
            required: true
          port:
            description: Destination port, 1 to 65535.
            type: int
            required: true
          protocol:
            description: Transport protocol of the flow.
            type: str
            choices: [tcp, udp]
            default: tcp
          from:
            description: Allowed sources, as inventory groups, hosts, networks or C(everywhere).
            type: list
            elements: str
            required: true
          to:
            description: Inventory groups and hosts that accept the flow. Defaults to all hosts.
            type: list
            elements: str
      firewall_closed_ports:
        description: >-
          Listening ports that the firewall is allowed to close. The first run with the firewall fails if it would close any other
          listening port.
        type: list
        elements: int
        default: []
      firewall_extra_rules:
        description: >-
          Additional rules in nftables syntax. They are evaluated before the flows and apply only to new connections. An example is C(ip
          saddr 192.0.2.0/24 drop).
        type: list
        elements: str
        default: []
      firewall_connections:
        description: >-
          Maximum number of concurrent connections from one remote host to one port. The limit protects Redis, which accepts 10000
          connections in total and never closes unauthenticated connections.
        type: int
        default: 2000
      firewall_addresses:
        description: >-
          Source addresses or DNS names of the host's outgoing packets, if they differ from C(site_internal_address). Set this per host.
        type: list
        elements: str
      firewall_rollback_seconds:
        description: >-
          Seconds until new rules are rolled back, 10 to 600. The rollback is cancelled if a new SSH connection succeeds within half of
          this time.
        type: int
        default: 60
