---
argument_specs:
  main:
    short_description: Installs and hardens Redis
    description:
      - Installs Debian's Redis with an administrator, least-privilege users for applications and replication, an append-only file, no
        eviction and a systemd sandbox. Several hosts form a master with replicas. Sentinel chooses the master; a playbook run never
        overrides that choice.
    options:
      redis_implementation:
        description: >-
          Server to install from Debian's packages. Valkey requires Debian 13 or later. Use the same value on all hosts. Switching does
          not migrate existing data.
        type: str
        choices: [redis, valkey]
        default: redis
      redis_address:
        description: >-
          Address or DNS name at which clients and other hosts reach this Redis. The host's certificate must include it. Defaults to
          C(site_internal_address). Set this per host.
        type: str
      redis_bind:
        description: >-
          Addresses that Redis listens on. Defaults to 127.0.0.1 and, with TLS, C(redis_address). Prefix an address with a minus sign to
          make it optional, as in C(-::1).
        type: list
        elements: str
      redis_port:
        description: TCP port of Redis, 1 to 65535.
        type: int
        default: 6379
      redis_requirepass:
        description: Password of the Redis administrator, the user C(default). At least 24 characters. Store it in the vault.
        type: str
        required: true
      redis_tls:
        description: >-
          Whether all Redis connections require TLS, with certificates from the pki role. Enabled by default if Redis and its
          clients span more than one host.
        type: bool
      redis_tls_client_certificates:
        description: >-
          With C(optional), clients of Redis and Sentinel need only TLS and a password. Replicas and Sentinels still present their
          certificates, which are verified.
        type: str
        choices: [required, optional]
        default: required
      redis_previous_requirepass:
        description: Previous value of C(redis_requirepass), which Redis also accepts during a password change.
        type: str
      redis_replication_password:
        description: >-
          Password of the Redis user C(replication), at least 24 characters. Required if Redis runs on several hosts. Store it in the vault.
        type: str
      redis_replication_user:
        description: Name of the user that replicas log in as. Defaults to the first user, by name, with the purpose C(replication).
        type: str
        default: ""
      redis_sentinel_password:
        description: >-
          Password of the Redis user C(sentinel), at least 24 characters. Required if Sentinel is deployed. Store it in the vault.
        type: str
      redis_exporter_password:
        description: >-
          Password of the Redis user C(exporter), which can read counters and lengths. At least 24 characters. Required if the C(monitoring)
          group has a host. Store it in the vault.
        type: str
      redis_operator_password:
        description: >-
          Password of the read-only Redis user C(operator), at least 24 characters. The user exists only if this is set. Store it in the
          vault.
        type: str
      redis_users:
        description: >-
          Additional least-privilege Redis users. To customize a user that is created from a password variable, such as
          C(celery_app_redis_password) or C(celery_monitor_redis_password), add an entry with that user's name.
        type: list
        elements: dict
        default: []
        options:
          name:
            description: User name that the client logs in with.
            type: str
            required: true
          password:
            description: >-
              The user's password, at least 24 characters. For a user that has its own password variable, defaults to that variable.
            type: str
          previous_password:
            description: The user's previous password, which Redis also accepts during a password change.
            type: str
          purpose:
            description: Purpose of the user, which determines its permissions.
            type: str
            choices: [application, producer, cache, replication, sentinel, exporter, operator, monitoring]
            default: application
          prefix:
            description: >-
              Prefix of the keys and channels that the user can access. For an application, the default is its name and a colon. A
              producer defaults to its application's prefix, and a monitoring user to the prefixes of all applications. An empty
              prefix gives a cache user all keys of the cache instance. In the broker's Redis, it keeps its name as the prefix.
            type: str
          databases:
            description: >-
              Numbers of the Redis databases that an application uses as a Celery broker. For a producer or monitoring user, the one
              database to access, which defaults to the application's first database.
            type: list
            elements: int
          application:
            description: >-
              Application that a producer or monitoring user belongs to. Defaults to the first application for a producer, and to all
              applications for a monitoring user.
            type: str
          commands:
            description: >-
              ACL command rules for an application user. They replace the default rules, which allow the commands that Celery needs.
            type: list
            elements: str
      redis_maxmemory:
        description: Memory limit for data, as a size such as 4gb or 512Mi. Defaults to half of the host's memory.
        type: str
      redis_cache_maxmemory:
        description: >-
          Memory limit of an optional second Redis instance, a cache that evicts the least recently used keys. Set this only for the host
          that should run the cache, because caches on several hosts do not share their data. An empty value disables the cache.
        type: str
        default: ""
      redis_cache_port:
        description: TCP port of the Redis cache.
        type: int
        default: 6380
      redis_disk_reserve_mb:
        description: >-
          Disk space in MiB to preallocate for the append-only file, at least 8. Redis refuses new tasks when the reserve and the free
          space together fall below twice this size. 0 disables the disk guard.
        type: int
        default: 64
      redis_keep_default_login:
        description: Whether the user C(default) keeps its existing password after a takeover, so that existing clients can still log in.
        type: bool
        default: true
      redis_allow_lockout:
        description: >-
          Whether to change the port, addresses or TLS of a running Redis, or an application's database in the cache, although your own
          clients cannot follow. Set this on the command line.
        type: bool
        default: false
      redis_after:
        description: >-
          Additional systemd units that must start before Redis, the cache and Sentinel, and stop after them. An example is a VPN that
          provides C(redis_address).
        type: list
        elements: str
        default: []
      redis_appendfsync:
        description: >-
          How often Redis flushes the append-only file to disk. Defaults to C(always), so that a power cut loses no accepted task and no
          count of a chord. Defaults to C(everysec) if a replica confirms each.
        type: str
        choices: [always, everysec]
      redis_min_replicas_to_write:
        description: >-
          Number of replicas that must be connected for the master to accept writes. Defaults to half of the replicas, rounded down, and
          to at least one if Redis holds tasks. With three hosts, writes then continue after one host fails, and an isolated master refuses
          writes. With two hosts, both must run.
        type: int
      redis_min_replicas_max_lag:
        description: Seconds without an acknowledgement before a replica no longer counts towards C(redis_min_replicas_to_write).
        type: int
        default: 5
      redis_backup_recipients:
        description: Public keys for which C(celery-stack backup) encrypts backups, in age (C(age1…)) or SSH (C(ssh-ed25519 …)) format.
        type: list
        elements: str
        default: []
      redis_backup_directory:
        description: Directory on the controller for backups. Defaults to C(backups/) followed by the inventory name.
        type: path
      redis_backup_upload_command:
        description: >-
          Command that copies a new backup to persistent storage, as a list of arguments. It runs on the controller, in the backup
          directory, with the environment variables C(BACKUP_DIRECTORY) and C(BACKUP_FILE). The hosts record the backup only if it succeeds.
        type: list
        elements: str
        default: []
      redis_backup_keep:
        description: >-
          Number of backup files to keep. If none of them holds tasks, the newest older backup that does is kept as well. The same applies
          to results.
        type: int
        default: 14
      redis_backup_max_age:
        description: >-
          Seconds after which a backup is overdue, so that C(celery-stack status) fails and the alert RedisBackupOverdue fires. The default
          is 26 hours, for daily backups. 0 disables both. Applies only if C(redis_backup_recipients) is set.
        type: int
        default: 93600
      redis_backup_identity:
        description: Path on the controller of the private key that C(celery-stack restore) and C(recover) use to decrypt a backup.
        type: path
        default: ~/.ssh/id_ed25519
      redis_settings:
        description: >-
          Additional redis.conf settings, as a mapping of names to values. They override the role's settings. If you remove a setting, it
          returns to its default at the next restart.
        type: dict
        default: {}
      redis_kernel_settings:
        description: >-
          Whether to apply the kernel settings that Redis recommends (C(vm.overcommit_memory)). They are skipped in containers, which share
          the host's kernel.
        type: bool
        default: true
      redis_client_groups:
        description: Inventory groups whose hosts connect to Redis.
        type: list
        elements: str
        default: [redis_sentinel, celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
      redis_endpoints:
        description: Addresses of the Redis servers as host:port, for use by other roles. Computed from the inventory.
        type: list
        elements: str
      redis_certificate_names:
        description: Names that the pki role must include in the certificates of Redis and Sentinel hosts. Defaults to C(redis_address).
        type: list
        elements: str
      redis_flows:
        description: >-
          Inbound connections that the firewall allows, in the format of C(firewall_flows). By default, the Redis hosts and their clients
          can connect.
        type: list
        elements: dict
