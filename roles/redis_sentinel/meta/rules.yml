---
probes:
  - name: host
    module: probe_host
    arguments:
      packages: ["{{ __redis_sentinel.package }}"]
      paths: ["{{ __redis_sentinel.state }}", "{{ __redis_sentinel.state_of_other }}", "{{ __redis_sentinel.config }}"]
      ports: ["{{ __redis_sentinel.config }}"]
rules:
  - variable: redis_implementation
    that: __redis_sentinel.state_of_other not in __probe.paths
    allowed: >-
      {{ __redis.other }}, because {{ inventory_hostname }} already has its Sentinel. To switch, stop that Sentinel (systemctl disable
      --now {{ __redis.other }}-sentinel) and delete {{ __redis_sentinel.state_of_other }}
  - variable: group redis_sentinel
    that: groups['redis_sentinel'] | length >= 3 and groups['redis_sentinel'] | length is odd
    found: groups['redis_sentinel']
    file: hosts.yml
    allowed: an odd number of hosts, at least three, so that a network partition cannot split the Sentinels in half
  - variable: redis_sentinel_quorum
    that: 1 <= redis_sentinel_quorum | int <= groups['redis_sentinel'] | length
    allowed: from 1 to the number of Sentinels, {{ groups['redis_sentinel'] | length }}
  - variable: redis_sentinel_port
    that: 1 <= redis_sentinel_port | int <= 65535 and redis_sentinel_port | int != redis_port | int
    allowed: a number from 1 to 65535, other than redis_port
  - variable: redis_sentinel_port
    that: __probe.ports[__redis_sentinel.config] | default(redis_sentinel_port | int) == redis_sentinel_port | int
    allowed: >-
      {{ __probe.ports[__redis_sentinel.config] }}, the current Sentinel port on {{ inventory_hostname }}. It cannot be changed,
      because other hosts connect to it
  - variable: redis_sentinel_bind
    found: redis_sentinel_bind | select('search', '[][ ]')
    allowed: addresses of the host. Write IPv6 addresses without brackets
  - variable: redis_sentinel_master
    that: redis_sentinel_master is match('^[A-Za-z0-9._-]+$')
    allowed: letters, digits, dots, _ and -
  - variable: redis_sentinel_password
    that: __redis.sentinel_user.password | default('') is not search('[\\s"\']')
    problem: (the password of the user {{ __redis.sentinel_user.name }}) contains whitespace or a quote
    allowed: a password without whitespace or quotes, because Sentinel would write them to its state file and then fail to parse it
  - variable: redis_sentinel_down_after
    range: [500, 15000]
    allowed: 500 to 15000 milliseconds, so that failover begins before a crashed Redis restarts after 20 seconds
  - variable: redis_sentinel_failover_timeout
    range: [1, null]
    allowed: a positive number of milliseconds
  - variable: group redis_sentinel
    that: groups['redis'] | default([]) | length > 1
    problem: requires at least two Redis hosts, but the group redis has {{ groups['redis'] | default([]) | to_json }}
    file: hosts.yml
    allowed: Sentinels only if there is a replica to fail over to. Add a host to the group redis, or remove the Sentinels
