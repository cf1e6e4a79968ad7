---
probes:
  - name: host
    module: probe_host
    when: pki_private_ca | bool
    arguments:
      packages: [python3-cryptography]
      paths: ["{{ pki_client_key_file }}", "{{ pki_directory }}"]
  - name: pki_foreign_files
    module: pki_foreign_files
    when: pki_private_ca | bool
    arguments:
      ca: "{{ pki_ca_file }}"
      certificates: ["{{ pki_certificate_file }}", "{{ pki_client_certificate_file }}"]
      keys: ["{{ pki_key_file }}", "{{ pki_client_key_file }}"]
      authorities: "{{ query('ansible.builtin.file', *__pki_signing_ca_files) }}"
  - name: certificate
    module: certificate_check
    when: not pki_private_ca | bool
    arguments:
      certificate: "{{ pki_certificate_file }}"
      key: "{{ pki_key_file }}"
      ca: "{{ pki_ca_file }}"
      names: "{{ [inventory_hostname] + pki_names + (site_certificate_names | select) + pki_addresses }}"
      group: "{{ pki_group }}"
      client: {certificate: "{{ pki_client_certificate_file }}", key: "{{ pki_client_key_file }}", group: "{{ pki_client_group }}"}
rules:
  - variable: pki_private_ca
    that: not pki_private_ca or __pki_foreign_files | length == 0
    found: >-
      'true, which would overwrite files that this role did not create on ' ~ inventory_hostname ~ ': ' ~ __pki_foreign_files | join(', ')
    allowed: false to use these files as they are; or true, with another pki_directory or after moving them away
  - variable: pki_ca_file
    that: pki_private_ca or 'ca' not in __common_probe.certificate.problems
    found: __common_probe.certificate.problems.ca
    allowed: a file on the host with the CAs that it shall trust, in PEM format
  - variable: pki_certificate_file
    that: pki_private_ca or 'certificate' not in __common_probe.certificate.problems
    found: __common_probe.certificate.problems.certificate
    allowed: >-
      a file on the host with a certificate that a CA of pki_ca_file signed, is valid now, is meant for servers
      and clients, and holds {{ ([inventory_hostname] + pki_names + (site_certificate_names | select) + pki_addresses) | join(', ') }}
  - variable: pki_key_file
    that: pki_private_ca or 'key' not in __common_probe.certificate.problems
    found: __common_probe.certificate.problems.key
    allowed: >-
      a file on the host with the key of pki_certificate_file, not encrypted, that the group pki_group can read
      but not everyone
  - variable: pki_client_certificate_file
    that: pki_private_ca or 'certificate' not in __common_probe.certificate.client.problems
    found: __common_probe.certificate.client.problems.certificate
    allowed: a file on the host with a certificate that a CA of pki_ca_file signed, is valid now, and is meant for clients
  - variable: pki_client_key_file
    that: pki_private_ca or 'key' not in __common_probe.certificate.client.problems
    found: __common_probe.certificate.client.problems.key
    allowed: >-
      a file on the host with the key of pki_client_certificate_file, not encrypted, that the group pki_client_group can read but not
      everyone
  - variable: "{{ __pki_wrong_path or 'pki_directory' }}"
    that: __pki_wrong_path == ''
    found: __pki_paths[__pki_wrong_path]
    allowed: an absolute path of letters, digits, . _ / @ + and -
  - variable: pki_group
    that: pki_group is match('^[a-z_][a-z0-9_-]*$')
    allowed: a name of lower-case letters, digits, _ and -
  - variable: pki_client_group
    that: pki_client_group is match('^[a-z_][a-z0-9_-]*$') and (not pki_private_ca or pki_client_group != pki_group)
    allowed: a name of lower-case letters, digits, _ and -, and with pki_private_ca another one than pki_group
  - variable: pki_ca_passphrase
    that: not pki_private_ca or pki_ca_passphrase is defined
    found: "'no value'"
    allowed: at least 24 characters, and no example; `make secrets` writes good ones
  - variable: pki_ca_directory
    that: not pki_private_ca or __pki_ca_file is not file or __pki_ca_key is file
    found: "'ca.crt, but no ca.key'"
    allowed: a folder on this machine with both, or with neither for a new CA
  - variable: pki_ca_directory
    that: >-
      not pki_private_ca or __pki_ca_file is file or pki_replace | bool or pki_client_key_file not in __common_probe.host.paths
    found: "'without the CA whose certificate ' ~ inventory_hostname ~ ' has'"
    allowed: >-
      the folder with the ca.crt and ca.key that the first run wrote, from git or a backup. If they are lost, -e pki_replace=true makes
      a new CA, and its services must be restarted
  - variable: pki_ca_passphrase
    that: not pki_private_ca or __pki_ca_file is not file or __pki_ca_key is not file or __pki_ca_public_key == __pki_ca.public_key
    found: "'opened a ca.key that is not the key of ca.crt'"
    allowed: the passphrase that {{ __pki_ca_key }} was made with
  - variable: pki_ca_directory
    that: >-
      not pki_private_ca or __pki_ca_file is not file
      or __pki_ca_days_left | int > (0 if pki_next_ca | bool else pki_renew_days)
    found: "'a CA with ' ~ __pki_ca_days_left ~ ' days left'"
    allowed: a CA with more days left than pki_renew_days; `make replace-ca` replaces it, as long as it is valid
  - variable: pki_certificate_days
    that: 0 < pki_certificate_days <= 825
    allowed: a number from 1 to 825, beyond which clients refuse a certificate
  - variable: pki_renew_days
    that: 0 < pki_renew_days < pki_certificate_days
    allowed: more than 0 and less than pki_certificate_days
  - variable: pki_names
    that: pki_names | reject('match', '^(\\*\\.)?[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$') | length == 0
    found: pki_names
    allowed: names of hosts
  - variable: pki_addresses
    that: pki_addresses | reject('match', __pki_is_address) | length == 0
    found: pki_addresses
    allowed: IPv4 and IPv6 addresses, these in their shortest form and lower case
  - variable: pki_names
    that: (pki_names + pki_addresses) | map('lower') | select('in', __pki_of_others) | length == 0
    found: (pki_names + pki_addresses) | map('lower') | select('in', __pki_of_others)
    allowed: for it and pki_addresses, names and addresses that no other host of the inventory has, nor RabbitMQ's nodes (rabbitmq_tls_name)
  - variable: inventory_hostname
    that: inventory_hostname | lower not in groups['all'] | reject('in', [inventory_hostname]) | map('lower')
    file: hosts.yml
    allowed: a name that no other host of the inventory has, in capitals or not
