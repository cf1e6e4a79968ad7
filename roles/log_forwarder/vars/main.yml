---
__log_forwarder_packages: [rsyslog, rsyslog-openssl, rsyslog-relp]
__log_forwarder_config: /etc/log-forwarder/rsyslog.conf
__log_forwarder_files: "{{ [__log_forwarder_config, log_forwarder_ca_file]
  + ([pki_client_certificate_file, pki_client_key_file] if log_forwarder_client_certificate else []) }}"
# The package's own service would copy the whole journal to /var/log. It is stopped only if this role installed the package.
__log_forwarder_units: "{{ [{'name': 'log-forwarder.service', 'files': __log_forwarder_files}]
  + [{'name': 'rsyslog.service', 'state': 'stopped'}] }}"
# As a regular expression of POSIX.
__log_forwarder_services: "^({{ log_forwarder_services | map('replace', '.', '[.]') | map('replace', '*', '.*') | join('|') }})[.]service$"
