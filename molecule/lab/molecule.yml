---
# Three hosts with RabbitMQ, Redis and Sentinel, two with the application, one with the monitoring: the lab inventory, with
# short limits. LAB_BROKER chooses the first broker; each test module switches to the broker that it needs.
scenario:
  # Without a second run by itself: the one after a failover, which is a test, finds nothing to do on any host either.
  test_sequence:
    - destroy
    - create
    # Check mode on six new hosts takes minutes, so only `make test-clusters` sets LAB_DRY_RUN=check.
    - ${LAB_DRY_RUN:-syntax}
    - converge
    - verify
    - destroy
