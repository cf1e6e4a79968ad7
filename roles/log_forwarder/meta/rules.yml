---
probes:
  - name: host
    module: probe_host
    arguments:
      packages: "{{ __log_forwarder_packages }}"
      paths: [/usr/sbin/syslog-ng, "{{ log_forwarder_ca_file }}"]
rules:
  - variable: log_forwarder_address
    that: log_forwarder_address is match('^[A-Za-z0-9.:_-]{1,253}$')
    allowed: an IP address or host name without a port, or "" to disable log forwarding
  - variable: log_forwarder_address
    that: "'/usr/sbin/syslog-ng' not in __probe.paths"
    problem: is set for a host that has syslog-ng
    allowed: >-
      "" for this host, because installing rsyslog would remove syslog-ng. Configure syslog-ng to forward the journal instead
  - {variable: log_forwarder_port, range: [1, 65535]}
  - variable: log_forwarder_server_name
    that: log_forwarder_server_name is match('^[A-Za-z0-9.:*_-]+$')
    allowed: a host name that appears in the log collector's certificate
  - variable: log_forwarder_ca_file
    that: >-
      log_forwarder_ca_file == pki_ca_file
      or log_forwarder_ca_file in __probe.paths and log_forwarder_ca_file is not match('/(home|root|tmp|var/tmp)/')
    allowed: >-
      the value of pki_ca_file, or a file that exists on the host outside /home, /root, /tmp and /var/tmp, which the service cannot read
  - variable: log_forwarder_client_certificate
    that: not log_forwarder_client_certificate or 'pki' in group_names
    allowed: true only for hosts in the group pki, because other hosts have no certificate
  - variable: log_forwarder_services
    that: log_forwarder_services | reject('match', '^[A-Za-z0-9_.@:*-]+$') | length == 0 and log_forwarder_services | length > 0
    found: log_forwarder_services | reject('match', '^[A-Za-z0-9_.@:*-]+$')
    allowed: at least one service name, without the .service suffix. Use * as a wildcard
