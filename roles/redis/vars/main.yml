---
__redis_sysctl_file: /etc/sysctl.d/60-celery-platform-redis.conf
__redis_scripts: /usr/local/lib/celery-platform-redis
__redis_python: /usr/bin/python3 -BES
# Outside the directory of Redis, whose user could replace it with a link to any file that root reads.
__redis_guard_settings: /etc/celery-platform-redis-guard.json
__redis_group_has_cache: "{{ __redis.has_cache or __exporters.cache_hosts | length > 0 }}"
__redis_unprefixed_users: "{{ redis_users | selectattr('prefix', 'defined') | selectattr('prefix', 'eq', '') }}"
# Words, some of them in quotes.
__redis_is_line: '^([^"''\s]|\s|"([^"\\]|\\.)*"(?=\s|$)|''([^''\\]|\\''|\\(?!''))*''(?=\s|$))+$'
