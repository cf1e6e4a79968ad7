---
# The settings of the six-host lab on three hosts: a RabbitMQ cluster, Redis with Sentinel, TLS, the firewall, Flower and monitoring.
# A team deploys them from its own repository, with the collection's tarball. Like cloud hosts, they have two networks and an account with
# a sudo password, and the inventory knows them only by DNS names.
ansible:
  playbooks:
    converge: ${MOLECULE_SCENARIO_DIRECTORY}/converge.yml
scenario:
  # A test checks idempotence, after the failovers.
  test_sequence: [destroy, create, prepare, converge, verify, destroy]
