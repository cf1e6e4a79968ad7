---
argument_specs:
  main:
    short_description: Forwards service logs to a collector
    description:
      - Runs a dedicated service that reads the journal and sends the entries of the platform's services to a log collector over TLS.
    options:
      log_forwarder_address:
        description: Address or DNS name of the log collector. An empty value disables forwarding.
        type: str
        default: ""
      log_forwarder_port:
        description: TCP port of the log collector.
        type: int
        default: 6514
      log_forwarder_protocol:
        description: >-
          Protocol of the log collector. Most collectors support C(syslog) (RFC 5424). C(relp), which rsyslog and Logstash support, avoids
          losing entries when the collector fails.
        type: str
        choices: [syslog, relp]
        default: syslog
      log_forwarder_ca_file:
        description: >-
          Path on the hosts of the CA bundle that verifies the collector's certificate. Use C(pki_ca_file) if the private CA signed that
          certificate.
        type: path
        default: /etc/ssl/certs/ca-certificates.crt
      log_forwarder_server_name:
        description: Name to verify in the collector's certificate. Defaults to C(log_forwarder_address).
        type: str
      log_forwarder_client_certificate:
        description: >-
          Whether hosts authenticate to the collector with their client certificate from the pki role. That certificate contains no host
          name.
        type: bool
        default: false
      log_forwarder_services:
        description: Names of the services whose logs are forwarded. C(*) matches any characters.
        type: list
        elements: str
        default: [celery-*, redis-server*, redis-sentinel, valkey-*, rabbitmq-server, flower*, nginx, prometheus*]
