---
# Three hosts with RabbitMQ, Redis and Sentinel, two with the application, one with the monitoring: the lab inventory, with
# short limits. LAB_BROKER chooses the first broker; each test module switches to the broker that it needs.
scenario:
  # The slow tests check idempotence, after their operations.
  test_sequence:
    - destroy
    - create
    # Check mode on six new hosts takes minutes, so only `make test-six-hosts` sets LAB_DRY_RUN=check.
    - ${LAB_DRY_RUN:-syntax}
    - converge
    - verify
    - destroy
