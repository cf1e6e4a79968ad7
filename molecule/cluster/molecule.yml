---
# The settings of the six-host lab on three hosts: a RabbitMQ cluster, Redis with Sentinel, TLS, the firewall, Flower and monitoring.
# Like cloud hosts, they have two networks and an account with sudo.
scenario:
  # A test checks idempotence, after the failovers.
  test_sequence: [destroy, create, prepare, converge, verify, destroy]
