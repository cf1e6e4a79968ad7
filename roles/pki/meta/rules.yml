---
controller_packages: [cryptography]
probes:
  - name: host
    module: probe_host
    arguments:
      packages: "{{ ['python3-cryptography'] if pki_private_ca | bool else [] }}"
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
      names: "{{ __pki.required_names }}"
      purposes: "{{ __pki.purposes.host }}"
      group: "{{ pki_group }}"
      client:
        certificate: "{{ pki_client_certificate_file }}"
        key: "{{ pki_client_key_file }}"
        group: "{{ pki_client_group }}"
        purposes: "{{ __pki.purposes.client }}"
warnings:
  - that: pki_private_ca or not __pki.strict_error
    text: >-
      The brokers accept {{ pki_certificate_file }} on {{ inventory_hostname }}, but Redis clients on Python 3.13 or later, such as workers
      on Debian 13, refuse it: {{ __pki.strict_error }}. Reissue it or its CA with the extensions of RFC 5280.
rules:
  - variable: pki_private_ca
    that: not pki_private_ca or __pki.foreign_files | length == 0
    problem: >-
      is true, which would overwrite files that this role did not create on {{ inventory_hostname }}: {{ __pki.foreign_files | join(', ') }}
    allowed: false to use the existing files. To use the private CA, choose a different pki_directory or move the files away
  - variable: pki_ca_file
    that: pki_private_ca or 'ca' not in __probe.certificate_problems
    problem: >-
      is invalid: {{ __probe.certificate_problems.ca }}
    allowed: a PEM file on the host that contains the trusted CA certificates
  - variable: pki_certificate_file
    that: pki_private_ca or 'certificate' not in __probe.certificate_problems
    problem: >-
      is invalid: {{ __probe.certificate_problems.certificate }}
    allowed: a current certificate from a CA in pki_ca_file, followed by any intermediate certificates{{ __pki.advice.host }}
  - variable: pki_key_file
    that: pki_private_ca or 'key' not in __probe.certificate_problems
    problem: >-
      is invalid: {{ __probe.certificate_problems.key }}
    allowed: >-
      a file on the host that contains the unencrypted key of pki_certificate_file. It must be readable by pki_group, but not by other users
  - variable: pki_client_certificate_file
    # By default, clients use the servers' files, whose problems are reported above.
    that: >-
      pki_private_ca or 'certificate' not in __probe.client_certificate_problems
      or __probe.client_certificate_problems.certificate == __probe.certificate_problems.certificate | default('')
    problem: >-
      is invalid: {{ __probe.client_certificate_problems.certificate }}
    allowed: >-
      a current certificate from a CA in pki_ca_file, with its key in pki_client_key_file. The default is
      pki_certificate_file{{ __pki.advice.client }}
  - variable: pki_client_key_file
    that: >-
      pki_private_ca or 'key' not in __probe.client_certificate_problems
      or __probe.client_certificate_problems.key == __probe.certificate_problems.key | default('')
    problem: >-
      is invalid: {{ __probe.client_certificate_problems.key }}
    allowed: >-
      a file on the host that contains the unencrypted key of pki_client_certificate_file. It must be readable by pki_client_group, but not
      by other users
  - variable: "{{ __pki.wrong_path or 'pki_directory' }}"
    that: __pki.wrong_path == ''
    found: __pki.paths[__pki.wrong_path]
    allowed: an absolute path of letters, digits, . _ / @ + and -
  - variable: pki_group
    that: pki_group is match('^[a-z_][a-z0-9_-]*$')
    allowed: a name of lower-case letters, digits, _ and -
  - variable: pki_client_group
    that: pki_client_group is match('^[a-z_][a-z0-9_-]*$') and (not pki_private_ca or pki_client_group != pki_group)
    allowed: a name of lower-case letters, digits, _ and -. If pki_private_ca is true, it must differ from pki_group
  - variable: pki_ca_passphrase
    that: not pki_private_ca or pki_ca_passphrase is defined
    allowed: the passphrase of the private CA
  - variable: pki_ca_directory
    that: not pki_private_ca or __pki.ca_file is not file or __pki.ca_key is file
    problem: contains ca.crt, but no ca.key
    allowed: a directory on the controller that contains both files, or neither file to create a new CA
  - variable: pki_ca_directory
    that: >-
      not pki_private_ca or __pki.ca_file is file or pki_replace | bool or pki_client_key_file not in __probe.paths
    problem: does not contain the CA that issued the certificate of {{ inventory_hostname }}
    allowed: >-
      the directory with the ca.crt and ca.key from the first run. Restore them from Git or a backup. If they are lost, run with -e
      pki_replace=true to create a new CA, then restart the services
  - variable: pki_ca_directory
    that: not pki_private_ca or check_settings_without_hosts | default(false) | bool or not __pki_finding
    problem: "{{ __pki_finding.problem }}"
    allowed: "{{ __pki_finding.allowed }}"
  - variable: pki_ca_passphrase
    that: not pki_private_ca or __pki.ca_file is not file or __pki.ca_key is not file or __pki_ca_public_key == __pki_ca.public_key
    problem: is correct, but ca.key and ca.crt belong to different CAs
    allowed: the passphrase of {{ __pki.ca_key }}. If the passphrase is correct, restore the ca.key that belongs to ca.crt
  - variable: pki_ca_directory
    that: >-
      not pki_private_ca or __pki.ca_file is not file
      or __pki_ca_days_left | int > (-1 if pki_next_ca | bool else pki_renew_days) or (pki_next_ca | bool and ansible_check_mode)
    problem: contains a CA {{ 'that has expired' if __pki_ca_days_left | int < 0 else 'with ' ~ __pki_ca_days_left ~ ' days left' }}
    allowed: a CA that is valid for longer than pki_renew_days. Run `celery-stack replace-ca`
  - variable: pki_certificate_days
    range: [1, 825]
    allowed: a number from 1 to 825, because clients reject certificates with a longer lifetime
  - variable: pki_renew_days
    that: 0 < pki_renew_days < pki_certificate_days
    allowed: more than 0 and less than pki_certificate_days
  - variable: pki_names
    that: pki_names | reject('match', '^(\\*\\.)?[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$') | length == 0
    found: pki_names
    allowed: valid host names
  - variable: pki_addresses
    that: pki_addresses | reject('match', __pki.is_address) | length == 0
    found: pki_addresses
    allowed: IPv4 and IPv6 addresses. Write IPv6 addresses in compressed, lower-case form
  - variable: pki_names
    found: (pki_names + pki_addresses) | map('lower') | select('in', __pki.of_others)
    allowed: >-
      names and addresses (in pki_names and pki_addresses) that belong to this host only. Remove those of other inventory hosts, and
      rabbitmq_tls_name
  - variable: inventory_hostname
    that: inventory_hostname | lower not in __site.assigned_hosts | reject('in', [inventory_hostname]) | map('lower')
    file: hosts.yml
    allowed: a host name that is unique in the inventory, ignoring case
