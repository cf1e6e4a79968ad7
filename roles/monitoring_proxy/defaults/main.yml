---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Users who can log in to the monitoring interfaces. Required.
#   name: User name. Required.
#   password: The user's password, at least 24 characters. Required.
# monitoring_proxy_users:
# Whether the proxy serves HTTPS with the host's certificate from the pki role. Enabled by default if the host has a certificate. Without
# TLS, the proxy listens only on 127.0.0.1.
monitoring_proxy_tls: "{{ 'pki' in group_names }}"
# Addresses that the proxy listens on. With TLS, the default is all IPv4 addresses (`*`) and, if the host has IPv6, all IPv6 addresses
# (`[::]`). Without TLS, the default is 127.0.0.1. nginx rejects `[::]` on a host without IPv6.
monitoring_proxy_bind: "{{ (['*', '[::]'] if __site.facts.all_ipv6_addresses | default([]) else ['*']) if monitoring_proxy_tls
  else ['127.0.0.1'] }}"
# TCP port of the proxy, 1 to 65535. Defaults to 443 with TLS, and to 8080 without TLS.
monitoring_proxy_port: "{{ 443 if monitoring_proxy_tls else 8080 }}"
# Sources from which the firewall allows connections to the proxy, as inventory groups, hosts, networks or `everywhere`.
monitoring_proxy_sources: []
# Inbound connections that the firewall allows, in the format of `firewall_flows`. By default, the sources in `monitoring_proxy_sources` can
# connect.
monitoring_proxy_flows:
  - name: monitoring proxy
    port: "{{ monitoring_proxy_port }}"
    from: "{{ [monitoring_proxy_sources] | flatten }}"
    to: [celery_flower, monitoring]
