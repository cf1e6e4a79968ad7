---
argument_specs:
  main:
    short_description: Installs and hardens Redis
    description:
      - Debian's Redis with one all-powerful user, least-privileged users for applications and for what Redis hosts do
        among themselves, an append-only file, no eviction and a systemd sandbox. Several hosts are a master and
        replicas; who is the master is decided by Sentinel (redis_sentinel), never by a run.
    options:
      redis_implementation:
        description: >-
          The server that Debian's packages bring: Redis, or Valkey, which Debian has from release 13 on. The same for all hosts. One
          does not take over the other's data.
        type: str
        choices: [redis, valkey]
        default: redis
      redis_address:
        description: >-
          Address or name of the host that other hosts and the clients use; its certificate must hold it.
          C(ansible_host), or the host's name in the inventory, if unset.
        type: str
      redis_bind:
        description: Addresses that Redis listens on. 127.0.0.1 and, with TLS, redis_address if unset. A leading minus makes one optional.
        type: list
        elements: str
      redis_port:
        description: TCP port, 1 to 65535.
        type: int
        default: 6379
      redis_requirepass:
        description: Password of the user C(default), who may do everything. At least 24 characters.
        type: str
        required: true
      redis_tls:
        description: >-
          Encrypt all connections, and let in only hosts with a certificate (role pki). Where more than one host is
          involved if unset.
        type: bool
      redis_previous_requirepass:
        description: The password before it, accepted as well while operators change over. None if unset.
        type: str
      redis_replication_password:
        description: Password of the user C(replication), at least 24 characters. Needed where Redis has several hosts.
        type: str
      redis_sentinel_password:
        description: Password of the user C(sentinel), at least 24 characters. Needed where there are Sentinels.
        type: str
      redis_exporter_password:
        description: >-
          Password of the user C(exporter), who sees counters and lengths, at least 24 characters. Needed where the group
          monitoring has a host.
        type: str
      redis_operator_password:
        description: Password of the user C(operator), for people who look and change nothing, at least 24 characters.
        type: str
      redis_users:
        description: >-
          Users with least privilege, besides those of the passwords above, celery_app_redis_password and
          celery_monitor_redis_password; or more about these, by their names.
        type: list
        elements: dict
        default: []
        options:
          name:
            description: Name of the user, as the application gives it.
            type: str
            required: true
          password:
            description: Its password, at least 24 characters. For one of those above, its variable.
            type: str
          previous_password:
            description: The password before it, accepted as well while clients change over.
            type: str
          purpose:
            description: What it is for, and so what it may do.
            type: str
            choices: [application, producer, cache, replication, sentinel, exporter, operator, monitoring]
            default: application
          prefix:
            description: >-
              What the application's keys and channels begin with. If unset, for an application the name and a colon; for a producer
              that of its application, and for monitoring those of all applications of the site.
            type: str
          databases:
            description: >-
              For an application, numbers of the databases in which it uses Celery as broker. For producers and monitoring, the one
              that they look at; the first one of the application if unset.
            type: list
            elements: int
          application:
            description: For a producer or monitoring, the application that it is of. If unset, the first one, or all.
            type: str
          commands:
            description: For an application, ACL rules for commands, in place of what Celery needs.
            type: list
            elements: str
      redis_maxmemory:
        description: Most memory for data, as redis.conf writes sizes. Half of the host's memory if unset.
        type: str
      redis_cache_maxmemory:
        description: >-
          Most memory of a second Redis, a cache: when it is full, what was not used for long makes room. There is none if unset. Set it
          for the host that has it.
        type: str
        default: ""
      redis_cache_port:
        description: TCP port of the cache.
        type: int
        default: 6380
      redis_disk_reserve_mb:
        description: >-
          Disk space in MiB that is allocated in advance for the append-only file, at least 8. Redis refuses new tasks when less than
          this is free besides. 0 switches the disk guard off.
        type: int
        default: 64
      redis_keep_default_login:
        description: After a takeover, keep accepting the password that the user C(default) had, so that existing clients keep working.
        type: bool
        default: true
      redis_after:
        description: >-
          Further systemd units that Redis, the cache and Sentinel start after and stop before, such as a VPN that provides
          redis_address.
        type: list
        elements: str
        default: []
      redis_appendfsync:
        description: When the append-only file is flushed to disk.
        type: str
        choices: [always, everysec]
        default: everysec
      redis_min_replicas_to_write:
        description: >-
          Replicas that must be in touch for the master to take writes. If unset, half of the replicas, rounded down:
          the loss of one host of three stops nothing, and a host that is cut off takes no writes.
        type: int
      redis_min_replicas_max_lag:
        description: Seconds without a sign of life after which a replica counts as out of touch.
        type: int
        default: 5
      redis_backup_recipients:
        description: "Who can decrypt what C(make backup) saves: public keys of age (C(age1…)) or ssh (C(ssh-ed25519 …))."
        type: list
        elements: str
        default: []
      redis_backup_directory:
        description: Folder on the controller for it. C(backups/) and the inventory's name if unset.
        type: path
      redis_backup_keep:
        description: How many files are kept there.
        type: int
        default: 14
      redis_backup_identity:
        description: The private key on the controller that C(make restore) decrypts with.
        type: path
        default: ~/.ssh/id_ed25519
      redis_settings:
        description: >-
          Any other redis.conf setting, as name and value. One that is taken out again goes back to its default at the
          next restart.
        type: dict
        default: {}
      redis_kernel_settings:
        description: Set what Redis asks of the kernel. Skipped in containers, which share the kernel.
        type: bool
        default: true
      redis_client_groups:
        description: The groups whose hosts connect to it.
        type: list
        elements: str
        default: [redis_sentinel, celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
      redis_endpoints:
        description: Where it is, as host:port, for other roles. Computed from the inventory.
        type: list
        elements: str
      redis_certificate_names:
        description: Names that certificates of hosts with Redis or Sentinel must hold, for the role pki. redis_address if unset.
        type: list
        elements: str
      redis_flows:
        description: What the firewall lets in; see C(firewall_flows) of the role firewall. Its hosts and those of its clients if unset.
        type: list
        elements: dict
