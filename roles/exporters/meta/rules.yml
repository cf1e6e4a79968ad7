---
probes:
  - name: host
    module: probe_host
    arguments:
      binds: ["{{ exporters_bind }}"]
      packages: "{{ __exporters.packages }}"
rules:
  - variable: exporters_tls
    that: not exporters_tls or 'pki' in group_names
    problem: is true, but {{ inventory_hostname }} has no certificate
    file: hosts.yml
    allowed: true only for hosts in the group pki. Add the host to that group; TLS is required to monitor more than one host
  - variable: exporters_bind
    that: exporters_bind not in __dns.foreign_addresses
    allowed: >-
      an address of one of the interfaces of {{ inventory_hostname }}. {{ __site.address_advice }}
  - variable: redis_exporter_password
    that: not (__exporters.has_redis or __exporters.has_sentinel) or __exporters.redis_user is truthy
    allowed: a password for the Redis and Sentinel exporters. It is required when the inventory has a monitoring host
  - variable: exporters_node_port
    that: __exporters.ports | map('int') | unique | length == __exporters.ports | length
    found: __exporters.ports
    allowed: a different port for each exporter
