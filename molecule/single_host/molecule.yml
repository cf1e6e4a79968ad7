---
# The settings of the six-host lab on one host: RabbitMQ, Redis for results, TLS, the firewall, Flower and monitoring.
scenario:
  # The scenarios `default` and `lab` run check mode on new hosts.
  test_sequence: [destroy, create, converge, idempotence, verify, destroy]
