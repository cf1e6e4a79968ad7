---
probes:
  - name: host
    module: probe_host
    arguments:
      # One with a minus need not be there.
      binds: "{{ redis_bind | reject('search', '^-|[*]') }}"
      disks:
        - path: "{{ site_redis_data }}"
          needed_mb: "{{ [256, 3 * redis_disk_reserve_mb | int] | max }}"
          preallocated: "{{ site_redis_data }}/appendonlydir/*.incr.aof"
      names: "{{ __redis_group_addresses | unique if redis_tls else [] }}"
      # For `make backup`, which hosts without a network could not install then.
      packages: "{{ [site_redis_server] + (['age'] if redis_backup_recipients else []) }}"
      paths: ["{{ __redis_state }}", "{{ __redis_state_of_other }}"]
      ports: ["{{ __redis_config }}"]
  - name: redis
    module: broker_status
    arguments:
      redis: "{{ __redis_server }}"
  - name: redis_setup
    module: redis_inspect
    arguments:
      server: "{{ __redis_server }}"
      base: "{{ __redis_base }}"
      config: "{{ __redis_config }}"
      state: "{{ __redis_state }}"
      acl: "{{ __redis_acl_choices }}"
      users: "{{ site_redis_users | map(attribute='name') }}"
      bind: "{{ redis_bind }}"
      maxmemory: "{{ redis_maxmemory | string }}"
      replicated: "{{ __redis_replicated }}"
      cache: "{{ {'service': __redis_cache_service, 'config': __redis_cache_config, 'acl': __redis_cache_acl}
        if __redis_has_cache else {} }}"
warnings:
  - that: not redis_kernel_settings or __redis_other_overcommit | length == 0
    text: >-
      {{ __redis_other_overcommit | join(', ') }} on {{ inventory_hostname }} sets vm.overcommit_memory to another value than 1, which is
      kept. Redis may be unable to rewrite its append-only file when memory is short. Set it to 1, or set redis_kernel_settings: false.
rules:
  - variable: group redis
    that: __redis_setup.obstacles | default([]) | length == 0
    found: "inventory_hostname ~ ', where ' ~ __redis_setup.obstacles | map(attribute='found') | join('; ')"
    file: hosts.yml
    allowed: "this host after these steps: {{ __redis_setup.obstacles | map(attribute='fix') | join('; ') }}"
  - variable: redis_requirepass
    that: "'WRONGPASS' not in __common_probe.redis.redis or __redis_setup.takeover | default(false)"
    found: "'another password than that of the ' ~ site_redis_server ~ ' that runs on ' ~ inventory_hostname"
    allowed: >-
      the one that it has. make rotate replaces it while tasks flow. If nobody knows it any more, stop Redis and Sentinel on all their
      hosts (systemctl stop {{ site_redis_server }} {{ site_redis_sentinel }}) and run this again
  - variable: redis_implementation
    that: site_release is falsy or redis_implementation in site_release
    allowed: what {{ site_release_name }} has packages of, {{ ['redis', 'valkey'] | select('in', site_release) | join(' or ') }}
  - variable: redis_implementation
    that: __redis_implementations | length == 1
    found: __redis_implementations
    allowed: the same for all hosts of redis and redis_sentinel
  - variable: redis_implementation
    that: __redis_state_of_other not in __common_probe.host.paths
    allowed: >-
      {{ site_redis_other }}, which {{ inventory_hostname }} has, and whose data cannot be taken over. To begin without them: when no
      queue holds anything (make status), stop it (systemctl disable --now {{ site_redis_other }}-server), move all that is in
      /var/lib/{{ site_redis_other }} elsewhere, and run this again
  - variable: redis_port
    that: 1 <= redis_port | int <= 65535
    allowed: a number from 1 to 65535
  - variable: redis_port
    that: __common_probe.host.ports[__redis_config] | default(redis_port | int) == redis_port | int
    allowed: "{{ __common_probe.host.ports[__redis_config] }}, the port that {{ inventory_hostname }} has, and by which others know it"
  - variable: redis_cache_port
    that: redis_cache_port not in [redis_port, redis_sentinel_port] and 1 <= redis_cache_port <= 65535
    allowed: a number from 1 to 65535 that is neither redis_port nor redis_sentinel_port
  - variable: redis_maxmemory
    that: redis_maxmemory | string is match('(?i)^(0+([kmg]?b?)|[1-9][0-9]{6,}b?|[1-9][0-9]{3,}kb?|[1-9][0-9]*[mg]b?)$')
    allowed: a size of at least 1m as redis.conf writes it (512mb, 4gb), or 0 for no limit
  - variable: redis_disk_reserve_mb
    that: redis_disk_reserve_mb == 0 or redis_disk_reserve_mb >= 8
    allowed: at least 8, or 0 to switch the disk guard off
  - variable: redis_after
    that: redis_after | reject('match', '^[A-Za-z0-9:_.@\\\\-]+[.](service|target|mount|device|socket)$') | length == 0
    found: redis_after
    allowed: full names of systemd units, such as wg-quick@wg0.service
  - variable: redis_min_replicas_max_lag
    that: redis_min_replicas_max_lag | int >= 0
    allowed: a number of seconds, 0 or more
  - variable: redis_cache_maxmemory
    that: redis_cache_maxmemory is match('^([1-9][0-9]*([kKmMgG][bB]?)?)?$')
    allowed: a size as redis.conf has it (512mb), or nothing for no cache
  - variable: redis_bind
    that: redis_bind | length > 0
    allowed: at least one address of the host
  - variable: redis_bind
    that: redis_bind | select('search', '[][ ]') | length == 0
    found: redis_bind | select('search', '[][ ]')
    allowed: addresses of the host, those of IPv6 without brackets
  - variable: redis_bind
    that: redis_bind | select('in', __common_probe.host.foreign_binds) | length == 0
    found: redis_bind | select('in', __common_probe.host.foreign_binds)
    allowed: >-
      addresses of {{ inventory_hostname }}. Where Ansible reaches it by another one, redis_address says by which other hosts do
  - variable: redis_users
    that: redis_users | map(attribute='name') | unique | length == redis_users | length
    found: redis_users | map(attribute='name')
    allowed: users with different names
  - variable: redis_users
    that: redis_users | rejectattr('name', 'match', '^[A-Za-z0-9_.-]+$') | length == 0
    found: redis_users | map(attribute='name')
    allowed: names of letters, digits, _ . and -
  - variable: redis_users
    that: redis_users | map(attribute='prefix', default='-') | reject('match', '^[^\\s*?\\[\\]\\\\^()]+$') | length == 0
    found: redis_users | selectattr('prefix', 'defined') | map(attribute='prefix')
    allowed: prefixes without blanks and without * ? [ ] ^ ( ) and \, which stand for other keys in Redis's rules
  - variable: redis_users
    that: "'default' not in redis_users | map(attribute='name')"
    found: redis_users | map(attribute='name')
    allowed: any name but default, whose password is redis_requirepass
  - variable: redis_tls
    that: not redis_tls or 'pki' in group_names
    found: "'no certificate for ' ~ inventory_hostname"
    file: hosts.yml
    allowed: hosts of the group pki where Redis has clients on other hosts (false switches encryption off, on a network of your own)
  - variable: redis_users
    that: site_redis_users | map(attribute='password', default='') | reject | length == 0
    found: site_redis_users | map(attribute='name') | zip(site_redis_users | map(attribute='password', default='')) | rejectattr(1)
      | map('first')
    allowed: a password for each user who has none by a variable of its own (redis_exporter_password, say)
  - variable: redis_replication_password
    that: not __redis_replicated or __redis_replication_user is truthy
    allowed: a password by which replicas log in, since the group redis has several hosts
  - variable: redis_sentinel_password
    that: not __redis_replicated or site_redis_sentinel_user is truthy
    allowed: a password by which Sentinels log in, since the group redis has several hosts
  - variable: redis_settings
    that: redis_settings | select('in', __redis_owned_settings) | length == 0
    found: redis_settings | select('in', __redis_owned_settings)
    allowed: settings that have no variable of their own, and neither user nor rename-command (redis_users limits commands)
  - variable: redis_settings
    that: >-
      redis_settings | reject('match', '^[a-z0-9-]+$') | length == 0 and redis_settings.values() | map('string')
      | reject('match', __redis_is_line) | length == 0
    found: redis_settings | list
    allowed: "names and values as redis.conf has them: words, those with blanks in double quotes"
  - variable: redis_min_replicas_to_write
    that: 0 <= redis_min_replicas_to_write | int < groups['redis'] | length
    allowed: from 0 to the number of replicas, {{ groups['redis'] | length - 1 }}
  - variable: group redis
    that: not __redis_replicated or groups['redis_sentinel'] | default([]) | length > 0
    found: groups['redis']
    file: hosts.yml
    allowed: one host, or several and Sentinels (redis_sentinel), which name another master when one is lost
  - variable: group redis
    that: __redis_replicated or __common_probe.redis.redis is not search(', replica of ')
    found: groups['redis']
    file: hosts.yml
    allowed: >-
      the present master. {{ inventory_hostname }} is {{ __common_probe.redis.redis | regex_search('replica of [^,]+') }}. Or make it the
      master first: SENTINEL FAILOVER {{ redis_sentinel_master }}, on a Sentinel
  - variable: redis_address
    that: __redis_wrong_names | length == 0
    found: "'on ' ~ inventory_hostname ~ ': ' ~ __redis_wrong_names | join(', ')"
    allowed: addresses, or names that stand for an address that all hosts reach (look at /etc/hosts)
