---
# The server that Debian's packages bring: redis, or valkey, which Debian has from release 13 on. The same for all hosts.
redis_implementation: redis
# Address or name of the host that other hosts and the clients use; its certificate must hold it. Set per host.
redis_address: "{{ site_internal_address }}"
# Addresses that Redis listens on. A leading minus makes one optional ("-::1").
redis_bind: "{{ ['127.0.0.1'] + ([redis_address] if redis_tls or __redis.for_others else []) }}"
redis_port: 6379
# Encrypt all connections, and let in only hosts with a certificate: where more than one host is involved.
redis_tls: "{{ __redis.for_others }}"
# Password of the user `default`, who may do everything (Redis: requirepass). No default: the vault sets it.
# redis_requirepass:
# The one before it, accepted as well while operators change over.
redis_previous_requirepass: "{{ site_previous_secrets[redis_requirepass] | default(redis_requirepass) }}"
# Passwords of users with least privilege: of the replicas, the Sentinels, the exporters, and of people who look and change
# nothing. Each makes the user. No defaults: the vault sets those that are needed.
# redis_replication_password:
# redis_sentinel_password:
# redis_exporter_password:
# redis_operator_password:
# Others, or more about these and those of celery_app, celery_producer and celery_monitor, by name. Each: name, password, and
# optionally previous_password (accepted as well, while clients change over), purpose (application, producer, cache, replication,
# sentinel, exporter, operator, monitoring); for an application and a cache also prefix (of its keys and channels), for an
# application databases and commands; for monitoring and producer prefix and databases of another application.
redis_users: []
# The user that replicas log in as, if several have the purpose replication. If unset, the first by name.
redis_replication_user: ""
# Most memory for data, as redis.conf writes sizes. Half of the host's memory if unset.
redis_maxmemory: "{{ ansible_facts['memtotal_mb'] // 2 }}mb"
# Most memory of a second Redis, a cache, which drops what was not used for long when that is full. None if unset. Set it for the one
# host that has it: the caches of several hosts know nothing of each other.
redis_cache_maxmemory: ""
redis_cache_port: 6380
# Disk space in MiB that is allocated in advance for the append-only file. Redis refuses new tasks when less than this is free
# besides. 0 switches the disk guard off.
redis_disk_reserve_mb: 64
# After a takeover, keep accepting the password that the user `default` had, so that existing clients keep working.
redis_keep_default_login: true
# Further systemd units that Redis, the cache and Sentinel start after and stop before, such as a VPN that provides redis_address.
redis_after: []
# When the append-only file is flushed to disk: always, or every second.
redis_appendfsync: everysec
# Replicas that must be in touch for the master to take writes: half of them. The loss of one host of three stops
# nothing, and a host that is cut off takes no writes.
redis_min_replicas_to_write: "{{ (groups['redis'] | default([]) | length - 1) // 2 }}"
# Seconds without a sign of life after which a replica counts as out of touch.
redis_min_replicas_max_lag: 5
# Who can decrypt what `celery-stack backup` saves: public keys of age (age1…) or ssh (ssh-ed25519 …).
redis_backup_recipients: []
# Folder on the controller for it, and how many files are kept there.
redis_backup_directory: "{{ lookup('celery_platform.stack._backups') }}"
redis_backup_keep: 14
# Command that copies the backup directory to persistent storage after each backup, as a list of arguments.
redis_backup_upload_command: []
# Seconds after which a backup is overdue: a day, and two hours for the cron job to finish. 0 disables the check and the alert.
redis_backup_max_age: 93600
# The private key on the controller that `celery-stack restore` decrypts with.
redis_backup_identity: ~/.ssh/id_ed25519
# Any other redis.conf setting, as name: value; wins over everything above. One that is taken out again goes back to
# its default at the next restart.
redis_settings: {}
# Set what Redis asks of the kernel (vm.overcommit_memory). Skipped in containers, which share the kernel.
redis_kernel_settings: true
# The groups whose hosts connect to it.
redis_client_groups: [redis_sentinel, celery_worker, celery_beat, celery_producer, celery_flower, monitoring]
# Where it is, as host:port, for other roles.
redis_endpoints: "{{ __redis.endpoints }}"
# Names that certificates must hold (roles/pki).
redis_certificate_names: "{{ [redis_address] if group_names | select('in', ['redis', 'redis_sentinel']) | length > 0 else [] }}"
# What the firewall lets in (roles/firewall).
redis_flows: "{{ __redis.flows }}"
