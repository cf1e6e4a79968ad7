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
    allowed: an address or a name without port, or "" if nothing is forwarded
  - variable: log_forwarder_address
    that: "'/usr/sbin/syslog-ng' not in __common_probe.host.paths"
    found: "'set for a host with syslog-ng'"
    allowed: '"" for such hosts, since Debian would remove syslog-ng for rsyslog: let syslog-ng forward the journal itself'
  - variable: log_forwarder_port
    that: 1 <= log_forwarder_port <= 65535
    allowed: a number from 1 to 65535
  - variable: log_forwarder_server_name
    that: log_forwarder_server_name is match('^[A-Za-z0-9.:*_-]+$')
    allowed: a name as it stands in the collector's certificate
  - variable: log_forwarder_ca_file
    that: >-
      log_forwarder_ca_file == pki_ca_file
      or log_forwarder_ca_file in __common_probe.host.paths and log_forwarder_ca_file is not match('/(home|root|tmp|var/tmp)/')
    allowed: pki_ca_file, or a file that is on the host, elsewhere than in /home, /root, /tmp and /var/tmp, which the service does not see
  - variable: log_forwarder_client_certificate
    that: not log_forwarder_client_certificate or 'pki' in group_names
    allowed: true only for hosts of the group pki, which have a certificate
  - variable: log_forwarder_services
    that: log_forwarder_services | reject('match', '^[A-Za-z0-9_.@:*-]+$') | length == 0 and log_forwarder_services | length > 0
    found: log_forwarder_services | reject('match', '^[A-Za-z0-9_.@:*-]+$')
    allowed: names of services without .service, with * for any text
