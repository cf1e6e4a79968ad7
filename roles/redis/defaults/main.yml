---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Server to install from Debian's packages. Valkey requires Debian 13 or later. Use the same value on all hosts. Switching does not migrate
# existing data. Choices: redis, valkey.
redis_implementation: redis
# Address or DNS name at which clients and other hosts reach this Redis. The host's certificate must include it. Defaults to
# `site_internal_address`. Set this per host.
redis_address: "{{ site_internal_address }}"
# Addresses that Redis listens on. Defaults to 127.0.0.1 and, with TLS, `redis_address`. Prefix an address with a minus sign to make it
# optional, as in `-::1`.
redis_bind: "{{ ['127.0.0.1'] + ([redis_address] if redis_tls or __redis.for_others else []) }}"
# TCP port of Redis, 1 to 65535.
redis_port: 6379
# Whether all Redis connections require TLS, with certificates from the pki role. Enabled by default if Redis and its clients span more than
# one host.
redis_tls: "{{ __redis.for_others }}"
# With `optional`, clients of Redis and Sentinel need only TLS and a password. Replicas and Sentinels still present their certificates,
# which are verified. Choices: required, optional.
redis_tls_client_certificates: required
# Password of the Redis administrator, the user `default`. At least 24 characters. Store it in the vault. Required.
# redis_requirepass:
# Previous value of `redis_requirepass`, which Redis also accepts during a password change.
redis_previous_requirepass: "{{ site_previous_secrets[redis_requirepass] | default(redis_requirepass) }}"
# Password of the Redis user `replication`, at least 24 characters. Required if Redis runs on several hosts. Store it in the vault.
# redis_replication_password:
# Password of the Redis user `sentinel`, at least 24 characters. Required if Sentinel is deployed. Store it in the vault.
# redis_sentinel_password:
# Password of the Redis user `exporter`, which can read counters and lengths. At least 24 characters. Required if the `monitoring` group has
# a host. Store it in the vault.
# redis_exporter_password:
# Password of the read-only Redis user `operator`, at least 24 characters. The user exists only if this is set. Store it in the vault.
# redis_operator_password:
# Additional least-privilege Redis users. To customize a user that is created from a password variable, such as `celery_app_redis_password`
# or `celery_monitor_redis_password`, add an entry with that user's name.
#   name: User name that the client logs in with. Required.
#   password: The user's password, at least 24 characters. For a user that has its own password variable, defaults to that variable.
#   previous_password: The user's previous password, which Redis also accepts during a password change.
#   purpose: Purpose of the user, which determines its permissions. Choices: application, producer, cache, replication, sentinel, exporter,
#     operator, monitoring.
#   prefix: Prefix of the keys and channels that the user can access. For an application, the default is its name and a colon. A producer
#     defaults to its application's prefix, and a monitoring user to the prefixes of all applications. An empty prefix gives a cache user
#     all keys of the cache instance. In the broker's Redis, it keeps its name as the prefix.
#   databases: Numbers of the Redis databases that an application uses as a Celery broker. For a producer or monitoring user, the one
#     database to access, which defaults to the application's first database.
#   application: Application that a producer or monitoring user belongs to. Defaults to the first application for a producer, and to all
#     applications for a monitoring user.
#   commands: ACL command rules for an application user. They replace the default rules, which allow the commands that Celery needs.
redis_users: []
# Name of the user that replicas log in as. Defaults to the first user, by name, with the purpose `replication`.
redis_replication_user: ""
# Memory limit for data, as a size such as 4gb or 512Mi. Defaults to half of the host's memory.
redis_maxmemory: "{{ __site.facts.memtotal_mb // 2 }}mb"
# Memory limit of an optional second Redis instance, a cache that evicts the least recently used keys. Set this only for the host that
# should run the cache, because caches on several hosts do not share their data. An empty value disables the cache.
redis_cache_maxmemory: ""
# TCP port of the Redis cache.
redis_cache_port: 6380
# Disk space in MiB to preallocate for the append-only file, at least 8. Redis refuses new tasks when the reserve and the free space
# together fall below twice this size. 0 disables the disk guard.
redis_disk_reserve_mb: 64
# Whether the user `default` keeps its existing password after a takeover, so that existing clients can still log in.
redis_keep_default_login: true
# Whether to change the port, addresses or TLS of a running Redis, or an application's database in the cache, although your own clients
# cannot follow. Set this on the command line.
redis_allow_lockout: false
# Additional systemd units that must start before Redis, the cache and Sentinel, and stop after them. An example is a VPN that provides
# `redis_address`.
redis_after: []
# How often Redis flushes the append-only file to disk. Defaults to `always`, so that a power cut loses no accepted task and no count of a
# chord. Defaults to `everysec` if a replica confirms each. Choices: always, everysec.
redis_appendfsync: "{{ __redis.default_appendfsync }}"
# Number of replicas that must be connected for the master to accept writes. Defaults to half of the replicas, rounded down, and to at least
# one if Redis holds tasks. With three hosts, writes then continue after one host fails, and an isolated master refuses writes. With two
# hosts, both must run.
redis_min_replicas_to_write: "{{ __redis.default_min_replicas }}"
# Seconds without an acknowledgement before a replica no longer counts towards `redis_min_replicas_to_write`.
redis_min_replicas_max_lag: 5
# Public keys for which `celery-stack backup` encrypts backups, in age (`age1…`) or SSH (`ssh-ed25519 …`) format.
redis_backup_recipients: []
# Directory on the controller for backups. Defaults to `backups/` followed by the inventory name.
redis_backup_directory: "{{ lookup('celery_platform.stack._backups') }}"
# Number of backup files to keep. If none of them holds tasks, the newest older backup that does is kept as well. The same applies to
# results.
redis_backup_keep: 14
# Command that copies a new backup to persistent storage, as a list of arguments. It runs on the controller, in the backup directory, with
# the environment variables `BACKUP_DIRECTORY` and `BACKUP_FILE`. The hosts record the backup only if it succeeds.
redis_backup_upload_command: []
# Seconds after which a backup is overdue, so that `celery-stack status` fails and the alert RedisBackupOverdue fires. The default is 26
# hours, for daily backups. 0 disables both. Applies only if `redis_backup_recipients` is set.
redis_backup_max_age: 93600
# Path on the controller of the private key that `celery-stack restore` and `recover` use to decrypt a backup.
redis_backup_identity: ~/.ssh/id_ed25519
# Additional redis.conf settings, as a mapping of names to values. They override the role's settings. If you remove a setting, it returns to
# its default at the next restart.
redis_settings: {}
# Whether to apply the kernel settings that Redis recommends (`vm.overcommit_memory`). They are skipped in containers, which share the
# host's kernel.
redis_kernel_settings: true
# Inventory groups whose hosts connect to Redis.
redis_client_groups: [redis_sentinel, celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
# Addresses of the Redis servers as host:port, for use by other roles. Computed from the inventory.
redis_endpoints: "{{ __redis.endpoints }}"
# Names that the pki role must include in the certificates of Redis and Sentinel hosts. Defaults to `redis_address`.
redis_certificate_names: "{{ [redis_address] if group_names | select('in', ['redis', 'redis_sentinel']) | length > 0 else [] }}"
# Inbound connections that the firewall allows, in the format of `firewall_flows`. By default, the Redis hosts and their clients can
# connect.
redis_flows: "{{ __redis.flows }}"
