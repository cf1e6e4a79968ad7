---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Name of the application. It is used in the names of systemd units, directories, the broker user and Redis keys. Required.
# celery_app_name:
# Location of the application's code. A directory or wheel on the controller; a Git repository such as https://host/path.git or
# git@host:path.git, optionally followed by @version and #subdirectory=path; or packages from an index, such as `pretalx==2026.2.1
# gunicorn`. Required.
# celery_app_source:
# A fully pinned requirements file, `uv.lock`, `poetry.lock` or `Pipfile.lock`, relative to the source. If the source is a wheel, this is a
# path on the controller. For packages from an index, it is the file that their pins are written to, by default `<application>-pins.txt` in
# the inventory directory.
celery_app_requirements: requirements.txt
# Project extras to install from the lock file, such as `[worker]`.
celery_app_lock_extras: []
# Dependency groups to install from the lock file, in addition to the project's main dependencies.
celery_app_lock_groups: []
# The name of the uv workspace member whose dependencies are installed. By default, those of the workspace's root.
celery_app_lock_member: ""
# The Celery application as module:attribute, the form that `celery -A` accepts. It can also name a Flask application that uses Celery, or a
# factory that takes no arguments and returns either kind of application. Required.
# celery_app_application:
# Glob patterns to exclude from the release. A pattern with a slash, such as `/docs`, is a path from the top of the source; any other
# matches a name at every level. Untracked files that match a .gitignore are also excluded.
celery_app_exclude: []
# File names, paths or glob patterns in the source to deploy even if they match a .gitignore or are .env files. A warning lists the files
# that are left out.
celery_app_include: []
# Directories in the source, such as src, to add to the import path. The source's root is always included.
celery_app_python_path: []
# Whether to install the source into the virtual environment, so that its version and entry points can be found. Applies if the source has a
# setup.py, or a build-system table or `tool.uv.package = true` in pyproject.toml.
celery_app_install: true
# How the services run. `service` runs them directly on the host. `container` runs them in Podman containers managed by systemd, and
# requires Debian 13 or later. Choices: service, container.
celery_app_runtime: service
# Image that hosts pull for the `container` runtime, such as `registry.example/shop:1.4`. Build it from `containers/Containerfile`, and give
# every new image a new tag. By default, the controller builds an image and copies it to the hosts.
celery_app_image: ""
# Additional `podman run` options for the containers, such as `[--device=/dev/dri]`.
celery_app_podman_options: []
# System user that runs the services. Defaults to `celery-<application>`. Each application on a host needs a different user.
celery_app_user: "celery-{{ celery_app_name }}"
# Directory for the releases. Defaults to `/opt/celery/<application>`. Its symlink `current` points to the active release.
celery_app_home: "/opt/celery/{{ celery_app_name }}"
# Number of earlier releases to keep for rollback. Failed builds do not count.
celery_app_keep_releases: 3
# The application's Python: Debian's `python3`, a version to install such as `"3.12"`, or the path of an interpreter on the hosts.
celery_app_python: python3
# Another source for the version in `celery_app_python`: either `mirror`, a URL, or `archive`, a file on the controller, with its `sha256`.
# The role's README gives the archive's layout.
celery_app_python_download: {}
# Commands that run once for each release on every host, while its source is writable, such as `python manage.py collectstatic --noinput`.
# For shell syntax, use `sh -c '...'`. Not available for containers.
celery_app_build_commands: []
# The installer of a release's dependencies. `auto` uses the controller's uv where it fits the host and would behave as pip does, and pip
# elsewhere. An empty string selects pip. A path, such as `/usr/local/bin/uv`, selects a uv that is installed on the hosts.
celery_app_uv: auto
# Debian packages to install while a release is built, such as `[gcc, libpq-dev, python3-dev]`. They are removed afterwards unless they were
# already installed. A change creates a new release. List runtime dependencies in `celery_app_packages`.
celery_app_build_packages: []
# Environment variables for pip and its subprocesses while a release is built or vendored. Use them for a private index (`PIP_INDEX_URL`,
# `PIP_EXTRA_INDEX_URL`), a proxy (`HTTPS_PROXY`) or compiler options. Values can contain secrets.
celery_app_build_environment: {}
# Any text, such as a date in quotes. Change it to create a new release whose dependencies are installed again instead of being reused from
# an earlier release.
celery_app_build_id: ""
# Whether the controller downloads the wheels for the application, the runtime package and Flower, and ships them with the release. Use this
# for hosts that cannot reach a package index.
celery_app_vendor: false
# Debian packages that the application needs at run time, such as libpq5.
celery_app_packages: []
# Broker that carries the tasks. The default result backend is Redis with either broker. Choices: redis, rabbitmq.
celery_broker: redis # noqa: var-naming[no-role-prefix]
# Password of the application's user in Redis and Sentinel, at least 24 characters. Store it in the vault.
# celery_app_redis_password:
# Password of the application's user in RabbitMQ, at least 24 characters. Required if the broker is RabbitMQ. Store it in the vault.
# celery_app_rabbitmq_password:
# Broker URL without a password. The default depends on `celery_broker`. For RabbitMQ it lists all nodes. For Redis it lists the Sentinels,
# or the Redis server if there are no Sentinels.
celery_app_broker_url: "{{ __celery_app.default_broker_url }}"
# Broker password. For a managed broker, use the password that the provider issued. Defaults to `celery_app_redis_password` or
# `celery_app_rabbitmq_password`, depending on the broker.
celery_app_broker_password: "{{ celery_app_rabbitmq_password if celery_broker == 'rabbitmq' else celery_app_redis_password }}"
# Result backend URL without a password. An empty value disables results. By default, an application that stores results outside the
# deployment (django-db) keeps its backend, and other applications use Redis database 1.
celery_app_result_backend: "{{ __celery_app.default_result_backend }}"
# Password for the result backend. For a managed backend, use the password that the provider issued. Defaults to the application's Redis
# password.
celery_app_result_backend_password: "{{ celery_app_redis_password }}"
# User name for externally managed Sentinels, if they have ACL users. Set their master name in `redis_sentinel_master`.
celery_app_sentinel_user: ""
# Password for externally managed Sentinels, which is separate from the password of their Redis. By default, no password is sent.
# celery_app_sentinel_password:
# Path on the hosts of the CA bundle for a managed broker or result backend. By default, the system CAs verify these servers. The
# inventory's own servers are always verified against `pki_ca_file` alone. Connections to externally managed Sentinels use TLS if this is
# not empty.
celery_app_tls_ca_file: "{{ pki_ca_file if __celery_app.uses_own else '' }}"
# All queues of the application. Each entry is a name, or {name, priority} to give the queue's tasks a default priority. Sending a task to
# an unlisted queue raises an error. A single name needs no list.
celery_app_queues: [default]
# Queue for tasks that match no route. Defaults to the application's own setting, or else to the first that is declared of `default`,
# `celery` and the other queues.
celery_app_default_queue: # default
# Maps task names or glob patterns to a queue and a priority (0 to 9). The first match wins, and these routes take precedence over the
# application's own. On Redis, 0 is the highest priority. RabbitMQ 4.0 (Debian 13) delivers two tasks of priority 5 to 9 for each task of
# priority 0 to 4. RabbitMQ 4.3 always delivers the highest number first. RabbitMQ 3.10 (Debian 12) ignores priorities.
celery_app_routes: {}
# Seconds until `SoftTimeLimitExceeded` is raised in a task. The limit includes storing the result, which can take about 10 seconds during a
# Redis failover. 0 means no soft limit. Defaults to the application's own setting, or else 600, or two thirds of a `celery_app_time_limit`
# above 900 or up to 600.
celery_app_soft_time_limit: # 600
# Seconds until the process that runs a task is killed. 0 turns off this limit and the default soft limit. Defaults to the application's own
# setting, or else 900.
celery_app_time_limit: # 900
# Seconds until Redis redelivers an unacknowledged task if `redis_transport` is `kombu`. Must exceed the longest task and countdown. The
# default transport uses leases instead. Defaults to the application's own setting, or else 3600.
celery_app_visibility_timeout: # 3600
# Seconds to keep task results. Defaults to the application's own setting, or else 86400.
celery_app_result_expires: # 86400
# Number of tasks that a pool process runs before it is replaced. Defaults to the application's own setting, or else 1000.
celery_app_max_tasks_per_child: # 1000
# Time zone for schedules and for the services' local time, such as Europe/Berlin. If unset, schedules use the application's time zone
# (including Django's TIME_ZONE) or else UTC, and the services use the host's local time. Logs always use UTC.
celery_app_timezone: # UTC
# Additional settings of the runtime package, as listed in runtime/README.md. Settings that have their own role variable cannot be set here.
# Omitted settings keep the package's defaults.
celery_app_settings: {}
# Keys for the runtime setting `encryption`, from `celery-platform generate-key`. The first key encrypts, and all keys can decrypt.
celery_app_encryption_keys: []
# URL to which workers and beat send failed tasks and crashes, in the format of `alertmanager_webhook`. Without a monitoring host, that is
# the default. An empty value disables these alerts. Store it in the vault.
celery_app_alert_webhook: "{{ '' if groups['monitoring'] | default([]) else alertmanager_webhook }}"
# Commands to run before a new release starts, such as `python manage.py migrate`. They also run when a command, or the application's
# environment or files, have changed. They run on one host through celery-exec. Quotes group words; for several lines, variables, pipes and
# other shell syntax, use `sh -ec '...'`.
celery_app_deploy_commands: []
# Commands that undo the active release's database changes, such as `python manage.py migrate orders 0007`. `celery-stack rollback` runs
# them on one host, with the active release, before it switches releases.
celery_app_rollback_commands: []
# Number of hosts that switch to a new revision at a time, as a number, a percentage (`50%`) or a list of batch sizes. If it is empty, one
# host switches first, and then a quarter of the hosts at a time, but at most a quarter of each queue's hosts.
celery_app_deploy_serial: []
# Seconds for which a deploy watches each host's tasks after a switch to a new release. With `0`, it compares only the first runs, which
# catches frequent tasks.
celery_app_deploy_watch: 0
# What a deploy does if its release breaks a task. `rollback` rolls back all hosts that the run has switched, and fails. `fail` stops the
# deploy, and these hosts keep the release. `ignore` does not compare the tasks' runs. Defaults to `rollback`, or to `ignore` if
# `host_checks_ignored` has `CeleryTasksFailing`. Choices: rollback, fail, ignore.
celery_app_deploy_broken_tasks: "{{ 'ignore' if 'CeleryTasksFailing' in host_checks_ignored | default([]) else 'rollback' }}"
# Additional systemd units, such as `postgresql.service`, that must start before workers, beat and producers, and stop after them. This sets
# only the order and starts no unit.
celery_app_after: []
# Additional environment variables for the application. Values must be strings and are passed unchanged, so quote numbers, yes and no. Do
# not include secrets, because every user on the host can read these variables.
celery_app_environment: {}
# Application secrets, as a mapping of names to strings. Each secret becomes a file in $CREDENTIALS_DIRECTORY that only the application's
# services can read. The environment variable NAME_FILE holds the path of the file.
celery_app_credentials: {}
# Secrets to pass as environment variables, such as `SECRET_KEY` or `DATABASE_URL`, in a mapping of names to strings. Only the application's
# services and `celery-exec` receive them. The values are masked in logs, alerts and remote control replies, so do not use ordinary words.
celery_app_secret_environment: {}
# Names of environment variables, such as `PRETALX_CELERY_BROKER`, that receive the broker's URL with its password, for an application that
# runs tasks inline unless its own broker setting is given. Producers receive the URL of their own user. `CELERY_BROKER_URL` is allowed, but
# is set only until the application has loaded its configuration.
celery_app_broker_url_variables: []
# Names of environment variables, such as `REDIS_URL`, that receive the URL of the cache instance of Redis, also on producers. The instance
# is started if no host has one. It evicts keys when it is full, and loses them when it restarts.
celery_app_cache_url_variables: []
# The application's database in the cache instance, from 1 to 15. Defaults to a number from 2 to 15 that follows from `celery_app_name`. Set
# it if two applications get the same number. 0 is allowed while no other application uses the cache.
celery_app_cache_database:
# Whether each host must connect to the application's database before a deploy migrates or switches anything.
celery_app_check_database: false
# Configuration files of the application. They may contain secrets, because only its services and `celery-exec` can read them, in
# `$CREDENTIALS_DIRECTORY`. A change restarts the services.
#   name: Name of the file, such as `pretalx.cfg`. Required.
#   content: Text of the file. Use the lookup `template` or `file` to keep it in a separate file. Required.
#   variable: Environment variable that receives the file's path, such as `PRETALX_CONFIG_FILE`.
#   importable: Whether to set `PYTHONPATH`, so that the file can be imported as a module.
celery_app_config_files: []
# Commands that run from the release with the workers' account, settings and sandbox, such as a web server or a periodic job. They are
# deployed, restarted and rolled back together with the workers.
#   name: Unique name, which becomes part of the systemd unit's name. Required.
#   command: The command. Quotes group words; for variables, pipes and other shell syntax, use `sh -c '...'`. Required.
#   schedule: A systemd calendar event, such as `hourly` or `*:0/15`. Without it, the command runs continuously.
#   hosts: Hosts or groups that run the command, among the application's worker and beat hosts. By default, a continuous command runs on all
#     of them, and a scheduled command on one of them, where it stays.
celery_app_companions: []
# Whether producers may inspect workers, which shows them the arguments of tasks, and revoke or terminate tasks. They can always ping
# workers and list their queues, and can never consume tasks or shut a worker down. It has no effect with an external broker.
celery_app_producer_control: false
# Whether producers may create, read, change and delete RedBeat entries, including those of `beat_schedule` and their arguments. It has no
# effect with an external Redis.
celery_app_producer_redbeat: false
# Number of days to keep the log files in `/var/log/celery/<application>`.
celery_app_log_days: 14
# Directories that the services can write to, in addition to their home and state directory, `/var/lib/celery/<application>`. Missing
# directories are created. Existing directories keep their owner and mode.
celery_app_writable_paths: []
# Directories in the source that the application writes to, such as `[logs, media]`. Each becomes a symlink into the state directory, so all
# releases share its contents. Files that the source has in these directories are not deployed.
celery_app_state_folders: []
# Files in the source that the application writes to, such as `[db.sqlite3, app.log]`. Each becomes a symlink into the state directory, as
# with `celery_app_state_folders`.
celery_app_state_files: []
# Umask of workers, beat and `celery-exec`, as a quoted octal number such as `"0027"`. Defaults to `"0077"`, or to `"0022"` in containers.
# `"0027"` lets the group read new files, and `"0007"` also lets it write them.
celery_app_umask: "{{ __celery_app.default_umask }}"
# Existing group, such as `www-data`, that the services join and that `celery_app_state_folders` are shared with. Requires the allowance
# `shared_files`. If empty, the folders are shared with the group of `celery_app_user`.
celery_app_shared_group: ""
# Sandbox restrictions to lift; the role's README lists the security cost of each. The values allow system statistics in /proc (proc), other
# users' processes (processes), just-in-time compilers (jit), scheduling priority and CPU affinity (nice), devices such as GPUs (devices),
# listing network interfaces (netlink), sharing files with other users (shared_files), and headless browsers (browser). Containers accept
# only shared_files and browser. Choices: proc, processes, jit, nice, devices, netlink, shared_files, browser.
celery_app_sandbox_allow: []
# Destinations that the services can connect to, as inventory groups, hosts, networks or `everywhere`. The brokers, the result backend, the
# host's DNS resolvers and the host itself are always allowed.
celery_app_egress: [everywhere]
# Directory on the controller for release archives. Defaults to a directory in the user's cache.
celery_app_build_directory: "{{ lookup('ansible.builtin.env', 'XDG_CACHE_HOME')
  | default(lookup('ansible.builtin.env', 'HOME') ~ '/.cache', true) }}/celery-platform"
