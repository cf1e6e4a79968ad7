---
# The releases that hosts may have, and how their packages differ. Names of packages, units and folders are the same on all.
# redis, valkey: their versions; without one, it has no packages of it.
# podman: from 5.0 on, its Quadlet knows all that units of containers have.
# untested: no test has run there. What stands here is from the versions of its packages.
# too_old: roles that cannot work with its packages, and why.
site_releases:
  Debian 12: {redis: "7.0"}
  Debian 13: {redis: "8.0", valkey: "8.1", podman: "5.4"}
  # RabbitMQ 4.0, Python 3.14
  Ubuntu 26.04: {untested: true, redis: "8.0", podman: "5.7"}
  # RabbitMQ 3.12, Python 3.12
  Ubuntu 24.04: {untested: true, redis: "7.0", valkey: "7.2"}
  Ubuntu 22.04:
    untested: true
    redis: "6.0"
    too_old:
      redis: &redis Redis 6.0 has no ACL rules for channels or read-only keys (7.0 is required)
      redis_sentinel: *redis
      rabbitmq: RabbitMQ 3.9 may lose dead letters (3.10 is required)
      celery_monitor: Python 3.10 is too old for the runtime package (3.11 is required)
      exporters: node exporter 1.3 uses a different TLS option (1.5 is required)
