---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Address or DNS name of the log collector. An empty value disables forwarding.
log_forwarder_address: ""
# TCP port of the log collector.
log_forwarder_port: 6514
# Protocol of the log collector. Most collectors support `syslog` (RFC 5424). `relp`, which rsyslog and Logstash support, avoids losing
# entries when the collector fails. Choices: syslog, relp.
log_forwarder_protocol: syslog
# Path on the hosts of the CA bundle that verifies the collector's certificate. Use `pki_ca_file` if the private CA signed that certificate.
log_forwarder_ca_file: /etc/ssl/certs/ca-certificates.crt
# Name to verify in the collector's certificate. Defaults to `log_forwarder_address`.
log_forwarder_server_name: "{{ log_forwarder_address }}"
# Whether hosts authenticate to the collector with their client certificate from the pki role. That certificate contains no host name.
log_forwarder_client_certificate: false
# Names of the services whose logs are forwarded. `*` matches any characters.
log_forwarder_services: [celery-*, redis-server*, redis-sentinel, valkey-*, rabbitmq-server, flower*, nginx, prometheus*]
