---
probes:
  - name: host
    module: probe_host
    arguments:
      packages: ["{{ site_redis_sentinel }}"]
      paths: ["{{ __redis_sentinel_state }}", "{{ __redis_sentinel_state_of_other }}"]
      ports: ["{{ __redis_sentinel_config }}"]
rules:
  - variable: redis_implementation
    that: __redis_sentinel_state_of_other not in __common_probe.host.paths
    allowed: >-
      {{ site_redis_other }}, whose Sentinel {{ inventory_hostname }} has. To change over, stop it (systemctl disable --now
      {{ site_redis_other }}-sentinel) and delete {{ __redis_sentinel_state_of_other }}
  - variable: group redis_sentinel
    that: groups['redis_sentinel'] | length >= 3 and groups['redis_sentinel'] | length is odd
    found: groups['redis_sentinel']
    file: hosts.yml
    allowed: three hosts or another odd number, so that a part of the site that is cut off is never half of them
  - variable: redis_sentinel_quorum
    that: 1 <= redis_sentinel_quorum | int <= groups['redis_sentinel'] | length
    allowed: from 1 to the number of Sentinels, {{ groups['redis_sentinel'] | length }}
  - variable: redis_sentinel_port
    that: 1 <= redis_sentinel_port | int <= 65535 and redis_sentinel_port | int != redis_port | int
    allowed: a number from 1 to 65535, other than redis_port
  - variable: redis_sentinel_port
    that: __common_probe.host.ports[__redis_sentinel_config] | default(redis_sentinel_port | int) == redis_sentinel_port | int
    allowed: >-
      {{ __common_probe.host.ports[__redis_sentinel_config] }}, the port that the Sentinel of {{ inventory_hostname }} has, and by which
      others know it
  - variable: redis_sentinel_bind
    that: redis_sentinel_bind | select('search', '[][ ]') | length == 0
    found: redis_sentinel_bind | select('search', '[][ ]')
    allowed: addresses of the host, those of IPv6 without brackets
  - variable: redis_sentinel_master
    that: redis_sentinel_master is match('^[A-Za-z0-9._-]+$')
    allowed: letters, digits, dots, _ and -
  - variable: redis_sentinel_password
    that: site_redis_sentinel_user.password | default('') is not search('[\\s"\']')
    found: "'a blank or a quote in the password of ' ~ site_redis_sentinel_user.name"
    allowed: >-
      passwords without blanks and quotes, since Sentinel itself writes them into a file that it
      could not read again
  - variable: redis_sentinel_down_after
    that: 500 <= redis_sentinel_down_after | int <= 15000
    allowed: from 500 to 15000 milliseconds, since a Redis that crashed comes back after 20 seconds
  - variable: redis_sentinel_failover_timeout
    that: redis_sentinel_failover_timeout | int > 0
    allowed: a positive number of milliseconds
  - variable: group redis_sentinel
    that: groups['redis'] | default([]) | length > 1
    found: groups['redis'] | default([])
    file: hosts.yml
    allowed: Sentinels for two or more Redis hosts, so that one can take over
