---
argument_specs:
  main:
    short_description: Provides automatic failover for Redis
    description:
      - Installs Debian's Sentinel on three or more hosts. When the master fails, the Sentinels promote a replica and direct clients to
        it.
      - Requires the variables of the redis role in the same play.
    options:
      redis_sentinel_bind:
        description: >-
          Addresses that Sentinel listens on. Defaults to the addresses of Redis. Prefix an address with a minus sign to make it optional,
          as in C(-::1).
        type: list
        elements: str
      redis_sentinel_port:
        description: TCP port of Sentinel, 1 to 65535.
        type: int
        default: 26379
      redis_sentinel_master:
        description: Name under which Sentinel monitors the master. Clients use this name to look up the master.
        type: str
        default: celery
      redis_sentinel_quorum:
        description: Number of Sentinels that must agree that the master is down. Defaults to a majority of the Sentinels.
        type: int
      redis_sentinel_down_after:
        description: Milliseconds without a response before Sentinel considers the master down, 500 to 15000.
        type: int
        default: 3000
      redis_sentinel_failover_timeout:
        description: Milliseconds before an unfinished failover times out and can be retried.
        type: int
        default: 30000
      redis_sentinel_endpoints:
        description: >-
          Addresses of the Sentinels as host:port, for use by other roles. Computed from the inventory, and empty without Sentinels.
        type: list
        elements: str
      redis_sentinel_flows:
        description: >-
          Inbound connections that the firewall allows, in the format of C(firewall_flows). By default, the Redis hosts and their clients
          can connect.
        type: list
        elements: dict
