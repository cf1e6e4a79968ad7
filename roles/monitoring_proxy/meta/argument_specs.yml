---
argument_specs:
  main:
    short_description: Provides authenticated access to the monitoring interfaces
    description:
      - Installs Debian's nginx as a reverse proxy for Flower, Prometheus and Alertmanager, which accept only local connections. Every
        path requires a password.
    options:
      monitoring_proxy_users:
        description: Users who can log in to the monitoring interfaces.
        type: list
        elements: dict
        required: true
        options:
          name:
            description: User name.
            type: str
            required: true
          password:
            description: The user's password, at least 24 characters.
            type: str
            required: true
      monitoring_proxy_tls:
        description: >-
          Whether the proxy serves HTTPS with the host's certificate from the pki role. Enabled by default if the host has a certificate.
          Without TLS, the proxy listens only on 127.0.0.1.
        type: bool
      monitoring_proxy_bind:
        description: >-
          Addresses that the proxy listens on. With TLS, the default is all IPv4 addresses (C(*)) and, if the host has IPv6, all IPv6
          addresses (C([::])). Without TLS, the default is 127.0.0.1. nginx rejects C([::]) on a host without IPv6.
        type: list
        elements: str
      monitoring_proxy_port:
        description: TCP port of the proxy, 1 to 65535. Defaults to 443 with TLS, and to 8080 without TLS.
        type: int
      monitoring_proxy_sources:
        description: Sources from which the firewall allows connections to the proxy, as inventory groups, hosts, networks or C(everywhere).
        type: list
        elements: str
        default: []
      monitoring_proxy_flows:
        description: >-
          Inbound connections that the firewall allows, in the format of C(firewall_flows). By default, the sources in
          C(monitoring_proxy_sources) can connect.
        type: list
        elements: dict
