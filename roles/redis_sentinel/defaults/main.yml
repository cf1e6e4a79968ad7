---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Addresses that Sentinel listens on. Defaults to the addresses of Redis. Prefix an address with a minus sign to make it optional, as in
# `-::1`.
redis_sentinel_bind: "{{ redis_bind }}"
# TCP port of Sentinel, 1 to 65535.
redis_sentinel_port: 26379
# Name under which Sentinel monitors the master. Clients use this name to look up the master.
redis_sentinel_master: celery
# Number of Sentinels that must agree that the master is down. Defaults to a majority of the Sentinels.
redis_sentinel_quorum: "{{ groups['redis_sentinel'] | default([]) | length // 2 + 1 }}"
# Milliseconds without a response before Sentinel considers the master down, 500 to 15000.
redis_sentinel_down_after: 3000
# Milliseconds before an unfinished failover times out and can be retried.
redis_sentinel_failover_timeout: 30000
# Addresses of the Sentinels as host:port, for use by other roles. Computed from the inventory, and empty without Sentinels.
redis_sentinel_endpoints: "{{ __redis_sentinel.endpoints }}"
# Inbound connections that the firewall allows, in the format of `firewall_flows`. By default, the Redis hosts and their clients can
# connect.
redis_sentinel_flows:
  - name: redis-sentinel
    port: "{{ redis_sentinel_port }}"
    from: "{{ ['redis', redis_client_groups] | flatten }}"
    to: [redis_sentinel]
