---
celery_broker: rabbitmq
# The tests ask Redis and Sentinel from this machine which host is the master.
firewall_flows:
  - name: tests of Redis
    port: 6379
    from: &tests ["{{ ansible_host | regex_replace('[0-9]+$', '1') }}"]
    to: [redis]
  - name: tests of Sentinel
    port: 26379
    from: *tests
    to: [redis_sentinel]
