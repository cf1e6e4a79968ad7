---
# The settings of the six-host lab on three hosts: a RabbitMQ cluster, Redis with Sentinel, TLS, the firewall, Flower and monitoring.
scenario:
  # A test checks idempotence, after the failovers.
  test_sequence: [destroy, create, converge, verify, destroy]
