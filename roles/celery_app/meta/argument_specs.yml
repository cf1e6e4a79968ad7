---
argument_specs:
  main:
    short_description: Deploys a Celery application
    description:
      - Sets up the system user, release, virtual environment, settings, credentials and log rotation that all services of the application
        share.
    options:
      celery_app_name:
        description: Name of the application. It is used in the names of systemd units, directories, the broker user and Redis keys.
        type: str
        required: true
      celery_app_source:
        description: >-
          Location of the application's code. A directory or wheel on the controller; a Git repository such as https://host/path.git or
          git@host:path.git, optionally followed by @version and #subdirectory=path; or packages from an index, such as
          C(pretalx==2026.2.1 gunicorn).
        type: str
        required: true
      celery_app_runtime:
        description: >-
          How the services run. C(service) runs them directly on the host. C(container) runs them in Podman containers managed by systemd,
          and requires Debian 13 or later.
        type: str
        choices: [service, container]
        default: service
      celery_app_image:
        description: >-
          Image that hosts pull for the C(container) runtime, such as C(registry.example/shop:1.4). Build it from
          C(containers/Containerfile), and give every new image a new tag. By default, the controller builds an image and copies it to the
          hosts.
        type: str
        default: ""
      celery_app_podman_options:
        description: Additional C(podman run) options for the containers, such as C([--device=/dev/dri]).
        type: list
        elements: str
        default: []
      celery_app_requirements:
        description: >-
          A fully pinned requirements file, C(uv.lock), C(poetry.lock) or C(Pipfile.lock), relative to the source. If the source is a
          wheel, this is a path on the controller. For packages from an index, it is the file that their pins are written to, by default
          C(<application>-pins.txt) in the inventory directory.
        type: str
        default: requirements.txt
      celery_app_lock_extras:
        description: Project extras to install from the lock file, such as C([worker]).
        type: list
        elements: str
        default: []
      celery_app_lock_groups:
        description: Dependency groups to install from the lock file, in addition to the project's main dependencies.
        type: list
        elements: str
        default: []
      celery_app_lock_member:
        description: The name of the uv workspace member whose dependencies are installed. By default, those of the workspace's root.
        type: str
        default: ""
      celery_app_python:
        description: >-
          The application's Python: Debian's C(python3), a version to install such as C("3.12"), or the path of an interpreter on the
          hosts.
        type: str
        default: python3
      celery_app_python_download:
        description: >-
          Another source for the version in C(celery_app_python): either C(mirror), a URL, or C(archive), a file on the controller, with
          its C(sha256). The role's README gives the archive's layout.
        type: dict
        default: {}
      celery_app_build_commands:
        description: >-
          Commands that run once for each release on every host, while its source is writable, such as
          C(python manage.py collectstatic --noinput). For shell syntax, use C(sh -c '...'). Not available for containers.
        type: list
        elements: str
        default: []
      celery_app_uv:
        description: >-
          The installer of a release's dependencies. C(auto) uses the controller's uv where it fits the host and would behave as pip does,
          and pip elsewhere. An empty string selects pip. A path, such as C(/usr/local/bin/uv), selects a uv that is installed on the hosts.
        type: str
        default: auto
      celery_app_build_packages:
        description: >-
          Debian packages to install while a release is built, such as C([gcc, libpq-dev, python3-dev]). They are removed afterwards
          unless they were already installed. A change creates a new release. List runtime dependencies in C(celery_app_packages).
        type: list
        elements: str
        default: []
      celery_app_vendor:
        description: >-
          Whether the controller downloads the wheels for the application, the runtime package and Flower, and ships them with the
          release. Use this for hosts that cannot reach a package index.
        type: bool
        default: false
      celery_app_build_environment:
        description: >-
          Environment variables for pip and its subprocesses while a release is built or vendored. Use them for a private index
          (C(PIP_INDEX_URL), C(PIP_EXTRA_INDEX_URL)), a proxy (C(HTTPS_PROXY)) or compiler options. Values can contain secrets.
        type: dict
        default: {}
      celery_app_build_id:
        description: >-
          Any text, such as a date in quotes. Change it to create a new release whose dependencies are installed again instead of being
          reused from an earlier release.
        type: str
        default: ""
      celery_app_application:
        description: >-
          The Celery application as module:attribute, the form that C(celery -A) accepts. It can also name a Flask application that uses
          Celery, or a factory that takes no arguments and returns either kind of application.
        type: str
        required: true
      celery_app_exclude:
        description: >-
          Glob patterns to exclude from the release. A pattern with a slash, such as C(/docs), is a path from the top of the source; any
          other matches a name at every level. Untracked files that match a .gitignore are also excluded.
        type: list
        elements: str
        default: []
      celery_app_include:
        description: >-
          File names, paths or glob patterns in the source to deploy even if they match a .gitignore or are .env files. A warning lists
          the files that are left out.
        type: list
        elements: str
        default: []
      celery_app_python_path:
        description: Directories in the source, such as src, to add to the import path. The source's root is always included.
        type: list
        elements: str
        default: []
      celery_app_install:
        description: >-
          Whether to install the source into the virtual environment, so that its version and entry points can be found. Applies if the
          source has a setup.py, or a build-system table or C(tool.uv.package = true) in pyproject.toml.
        type: bool
        default: true
      celery_app_user:
        description: >-
          System user that runs the services. Defaults to C(celery-<application>). Each application on a host needs a different user.
        type: str
      celery_app_home:
        description: >-
          Directory for the releases. Defaults to C(/opt/celery/<application>). Its symlink C(current) points to the active release.
        type: path
      celery_app_keep_releases:
        description: Number of earlier releases to keep for rollback. Failed builds do not count.
        type: int
        default: 3
      celery_app_packages:
        description: Debian packages that the application needs at run time, such as libpq5.
        type: list
        elements: str
        default: []
      celery_broker:
        description: Broker that carries the tasks. The default result backend is Redis with either broker.
        type: str
        choices: [redis, rabbitmq]
        default: redis
      celery_app_redis_password:
        description: Password of the application's user in Redis and Sentinel, at least 24 characters. Store it in the vault.
        type: str
      celery_app_rabbitmq_password:
        description: >-
          Password of the application's user in RabbitMQ, at least 24 characters. Required if the broker is RabbitMQ. Store it in the vault.
        type: str
      celery_app_broker_url:
        description: >-
          Broker URL without a password. The default depends on C(celery_broker). For RabbitMQ it lists all nodes. For Redis it lists the
          Sentinels, or the Redis server if there are no Sentinels.
        type: str
      celery_app_broker_password:
        description: >-
          Broker password. For a managed broker, use the password that the provider issued. Defaults to C(celery_app_redis_password) or
          C(celery_app_rabbitmq_password), depending on the broker.
        type: str
      celery_app_result_backend:
        description: >-
          Result backend URL without a password. An empty value disables results. By default, an application that stores results outside
          the deployment (django-db) keeps its backend, and other applications use Redis database 1.
        type: str
      celery_app_result_backend_password:
        description: >-
          Password for the result backend. For a managed backend, use the password that the provider issued. Defaults to the application's
          Redis password.
        type: str
      celery_app_sentinel_user:
        description: User name for externally managed Sentinels, if they have ACL users. Set their master name in C(redis_sentinel_master).
        type: str
        default: ""
      celery_app_sentinel_password:
        description: >-
          Password for externally managed Sentinels, which is separate from the password of their Redis. By default, no password is sent.
        type: str
      celery_app_tls_ca_file:
        description: >-
          Path on the hosts of the CA bundle for a managed broker or result backend. By default, the system CAs verify these servers. The
          inventory's own servers are always verified against C(pki_ca_file) alone. Connections to externally managed Sentinels use TLS if
          this is not empty.
        type: str
      celery_app_queues:
        description: >-
          All queues of the application. Each entry is a name, or {name, priority} to give the queue's tasks a default priority. Sending a
          task to an unlisted queue raises an error. A single name needs no list.
        type: list
        elements: raw
        default: [default]
      celery_app_default_queue:
        description: >-
          Queue for tasks that match no route. Defaults to the application's own setting, or else to the first that is declared of
          C(default), C(celery) and the other queues.
        type: str
      celery_app_routes:
        description: >-
          Maps task names or glob patterns to a queue and a priority (0 to 9). The first match wins, and these routes take precedence over
          the application's own. On Redis, 0 is the highest priority. RabbitMQ 4.0 (Debian 13) delivers two tasks of priority 5 to 9 for
          each task of priority 0 to 4. RabbitMQ 4.3 always delivers the highest number first. RabbitMQ 3.10 (Debian 12) ignores priorities.
        type: dict
        default: {}
      celery_app_soft_time_limit:
        description: >-
          Seconds until C(SoftTimeLimitExceeded) is raised in a task. The limit includes storing the result, which can take about 10
          seconds during a Redis failover. 0 means no soft limit. Defaults to the application's own setting, or else 600, or two thirds of
          a C(celery_app_time_limit) above 900 or up to 600.
        type: int
      celery_app_time_limit:
        description: >-
          Seconds until the process that runs a task is killed. 0 turns off this limit and the default soft limit. Defaults to the
          application's own setting, or else 900.
        type: int
      celery_app_visibility_timeout:
        description: >-
          Seconds until Redis redelivers an unacknowledged task if C(redis_transport) is C(kombu). Must exceed the longest task and
          countdown. The default transport uses leases instead. Defaults to the application's own setting, or else 3600.
        type: int
      celery_app_result_expires:
        description: Seconds to keep task results. Defaults to the application's own setting, or else 86400.
        type: int
      celery_app_max_tasks_per_child:
        description: >-
          Number of tasks that a pool process runs before it is replaced. Defaults to the application's own setting, or else 1000.
        type: int
      celery_app_timezone:
        description: >-
          Time zone for schedules and for the services' local time, such as Europe/Berlin. If unset, schedules use the application's time
          zone (including Django's TIME_ZONE) or else UTC, and the services use the host's local time. Logs always use UTC.
        type: str
      celery_app_settings:
        description: >-
          Additional settings of the runtime package, as listed in runtime/README.md. Settings that have their own role variable cannot be
          set here. Omitted settings keep the package's defaults.
        type: dict
        default: {}
      celery_app_encryption_keys:
        description: >-
          Keys for the runtime setting C(encryption), from C(celery-platform generate-key). The first key encrypts, and all keys can
          decrypt.
        type: list
        elements: str
        default: []
      celery_app_alert_webhook:
        description: >-
          URL to which workers and beat send failed tasks and crashes, in the format of C(alertmanager_webhook). Without a monitoring host,
          that is the default. An empty value disables these alerts. Store it in the vault.
        type: str
      celery_app_deploy_commands:
        description: >-
          Commands to run before a new release starts, such as C(python manage.py migrate). They also run when a command, or the
          application's environment or files, have changed. They run on one host through celery-exec.
          Quotes group words; for several lines, variables, pipes and other shell syntax, use C(sh -ec '...').
        type: list
        elements: str
        default: []
      celery_app_deploy_serial:
        description: >-
          Number of hosts that switch to a new revision at a time, as a number, a percentage (C(50%)) or a list of batch sizes. If it is
          empty, one host switches first, and then a quarter of the hosts at a time, but at most a quarter of each queue's hosts.
        type: raw
        default: []
      celery_app_deploy_broken_tasks:
        description: >-
          What a deploy does if its release breaks a task. C(rollback) rolls back all hosts that the run has switched, and fails. C(fail)
          stops the deploy, and these hosts keep the release. C(ignore) does not compare the tasks' runs. Defaults to C(rollback), or to
          C(ignore) if C(host_checks_ignored) has C(CeleryTasksFailing).
        type: str
        choices: [rollback, fail, ignore]
      celery_app_deploy_watch:
        description: >-
          Seconds for which a deploy watches each host's tasks after a switch to a new release. With C(0), it compares only the first
          runs, which catches frequent tasks.
        type: int
        default: 0
      celery_app_rollback_commands:
        description: >-
          Commands that undo the active release's database changes, such as C(python manage.py migrate orders 0007).
          C(celery-stack rollback) runs them on one host, with the active release, before it switches releases.
        type: list
        elements: str
        default: []
      celery_app_after:
        description: >-
          Additional systemd units, such as C(postgresql.service), that must start before workers, beat and producers, and stop after
          them. This sets only the order and starts no unit.
        type: list
        elements: str
        default: []
      celery_app_environment:
        description: >-
          Additional environment variables for the application. Values must be strings and are passed unchanged, so quote numbers, yes and
          no. Do not include secrets, because every user on the host can read these variables.
        type: dict
        default: {}
      celery_app_credentials:
        description: >-
          Application secrets, as a mapping of names to strings. Each secret becomes a file in $CREDENTIALS_DIRECTORY that only the
          application's services can read. The environment variable NAME_FILE holds the path of the file.
        type: dict
        default: {}
      celery_app_secret_environment:
        description: >-
          Secrets to pass as environment variables, such as C(SECRET_KEY) or C(DATABASE_URL), in a mapping of names to strings. Only the
          application's services and C(celery-exec) receive them. The values are masked in logs, alerts and remote control replies, so do
          not use ordinary words.
        type: dict
        default: {}
      celery_app_cache_url_variables:
        description: >-
          Names of environment variables, such as C(REDIS_URL), that receive the URL of the cache instance of Redis, also on producers. The
          instance is started if no host has one. It evicts keys when it is full, and loses them when it restarts.
        type: list
        elements: str
        default: []
      celery_app_cache_database:
        description: >-
          The application's database in the cache instance, from 1 to 15. Defaults to a number from 2 to 15 that follows from
          C(celery_app_name). Set it if two applications get the same number. 0 is allowed while no other application uses the cache.
        type: int
      celery_app_check_database:
        description: Whether each host must connect to the application's database before a deploy migrates or switches anything.
        type: bool
        default: false
      celery_app_broker_url_variables:
        description: >-
          Names of environment variables, such as C(PRETALX_CELERY_BROKER), that receive the broker's URL with its password, for an
          application that runs tasks inline unless its own broker setting is given. Producers receive the URL of their own user.
          C(CELERY_BROKER_URL) is allowed, but is set only until the application has loaded its configuration.
        type: list
        elements: str
        default: []
      celery_app_config_files:
        description: >-
          Configuration files of the application. They may contain secrets, because only its services and C(celery-exec) can read them,
          in C($CREDENTIALS_DIRECTORY). A change restarts the services.
        type: list
        elements: dict
        default: []
        options:
          name:
            description: Name of the file, such as C(pretalx.cfg).
            type: str
            required: true
          content:
            description: Text of the file. Use the lookup C(template) or C(file) to keep it in a separate file.
            type: raw
            required: true
          variable:
            description: Environment variable that receives the file's path, such as C(PRETALX_CONFIG_FILE).
            type: str
          importable:
            description: Whether to set C(PYTHONPATH), so that the file can be imported as a module.
            type: bool
      celery_app_companions:
        description: >-
          Commands that run from the release with the workers' account, settings and sandbox, such as a web server or a periodic job. They
          are deployed, restarted and rolled back together with the workers.
        type: list
        elements: dict
        default: []
        options:
          name:
            description: Unique name, which becomes part of the systemd unit's name.
            type: str
            required: true
          command:
            description: The command. Quotes group words; for variables, pipes and other shell syntax, use C(sh -c '...').
            type: str
            required: true
          schedule:
            description: A systemd calendar event, such as C(hourly) or C(*:0/15). Without it, the command runs continuously.
            type: str
          hosts:
            description: >-
              Hosts or groups that run the command, among the application's worker and beat hosts. By default, a continuous command runs on
              all of them, and a scheduled command on one of them, where it stays.
            type: list
            elements: str
      celery_app_producer_control:
        description: >-
          Whether producers may inspect workers, which shows them the arguments of tasks, and revoke or terminate tasks. They can always
          ping workers and list their queues, and can never consume tasks or shut a worker down. It has no effect with an external broker.
        type: bool
        default: false
      celery_app_producer_redbeat:
        description: >-
          Whether producers may create, read, change and delete RedBeat entries, including those of C(beat_schedule) and their arguments.
          It has no effect with an external Redis.
        type: bool
        default: false
      celery_app_log_days:
        description: Number of days to keep the log files in C(/var/log/celery/<application>).
        type: int
        default: 14
      celery_app_state_folders:
        description: >-
          Directories in the source that the application writes to, such as C([logs, media]). Each becomes a symlink into the state
          directory, so all releases share its contents. Files that the source has in these directories are not deployed.
        type: list
        elements: str
        default: []
      celery_app_state_files:
        description: >-
          Files in the source that the application writes to, such as C([db.sqlite3, app.log]). Each becomes a symlink into the state
          directory, as with C(celery_app_state_folders).
        type: list
        elements: str
        default: []
      celery_app_writable_paths:
        description: >-
          Directories that the services can write to, in addition to their home and state directory, C(/var/lib/celery/<application>).
          Missing directories are created. Existing directories keep their owner and mode.
        type: list
        elements: str
        default: []
      celery_app_umask:
        description: >-
          Umask of workers, beat and C(celery-exec), as a quoted octal number such as C("0027"). Defaults to C("0077"), or to C("0022") in
          containers. C("0027") lets the group read new files, and C("0007") also lets it write them.
        type: str
      celery_app_shared_group:
        description: >-
          Existing group, such as C(www-data), that the services join and that C(celery_app_state_folders) are shared with. Requires the
          allowance C(shared_files). If empty, the folders are shared with the group of C(celery_app_user).
        type: str
        default: ""
      celery_app_sandbox_allow:
        description: >-
          Sandbox restrictions to lift; the role's README lists the security cost of each. The values allow system statistics in /proc
          (proc), other users' processes (processes), just-in-time compilers (jit), scheduling priority and CPU affinity (nice), devices
          such as GPUs (devices), listing network interfaces (netlink), sharing files with other users (shared_files), and headless
          browsers (browser). Containers accept only shared_files and browser.
        type: list
        elements: str
        choices: [proc, processes, jit, nice, devices, netlink, shared_files, browser]
        default: []
      celery_app_egress:
        description: >-
          Destinations that the services can connect to, as inventory groups, hosts, networks or C(everywhere). The brokers, the result
          backend, the host's DNS resolvers and the host itself are always allowed.
        type: list
        elements: str
        default: [everywhere]
      celery_app_build_directory:
        description: Directory on the controller for release archives. Defaults to a directory in the user's cache.
        type: path
