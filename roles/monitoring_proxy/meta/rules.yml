---
controller_packages: [passlib]
probes:
  - name: host
    module: probe_host
    arguments:
      packages: ["{{ __monitoring_proxy_package }}"]
rules:
  - variable: monitoring_proxy_users
    that: monitoring_proxy_users | length > 0
    allowed: at least one user with a name and a password
  - variable: monitoring_proxy_users
    that: monitoring_proxy_users | rejectattr('name', 'match', '^[A-Za-z0-9_.@-]+$') | length == 0
    found: monitoring_proxy_users | map(attribute='name')
    allowed: names of letters, digits, _ . @ and -
  - variable: monitoring_proxy_users
    that: monitoring_proxy_users | map(attribute='name') | unique | length == monitoring_proxy_users | length
    found: monitoring_proxy_users | map(attribute='name')
    allowed: a unique name for each user
  - {variable: monitoring_proxy_port, range: [1, 65535]}
  - variable: monitoring_proxy_tls
    that: not monitoring_proxy_tls or 'pki' in group_names
    problem: is true, but {{ inventory_hostname }} has no certificate
    file: hosts.yml
    allowed: true only for hosts in the group pki. Add the host to that group, or set false to make the proxy listen on 127.0.0.1 only
  - variable: monitoring_proxy_bind
    that: monitoring_proxy_bind | length > 0
    allowed: at least one address of the host
  - variable: monitoring_proxy_bind
    that: monitoring_proxy_bind | reject('match', '^[A-Za-z0-9_.:*\\[\\]-]+$') | length == 0
    found: monitoring_proxy_bind
    allowed: addresses or names of the host, or *
  - variable: monitoring_proxy_bind
    that: monitoring_proxy_tls or monitoring_proxy_bind | reject('match', '^(127[.]|\\[?::1\\]?$|localhost$)') | length == 0
    found: monitoring_proxy_bind
    allowed: only loopback addresses (127.0.0.1, ::1) while monitoring_proxy_tls is false
