---
argument_specs:
  main:
    short_description: Deploys a Celery application
    description:
      - >-
        The user, the release with its virtual environment, settings, credentials, log rotation, and what all
        services of the application share.
    options:
      celery_app_name:
        description: Name of the application, which its units, its folders, its user in the broker and its keys in Redis have.
        type: str
        required: true
      celery_app_source:
        description: "Where the application is: folder or wheel on the controller, or git+https://host/path@version."
        type: str
        required: true
      celery_app_runtime:
        description: >-
          Whether its services run as programs of the host (C(service)), or in an image that Podman runs for systemd (C(container); from
          Debian 13).
        type: str
        choices: [service, container]
        default: service
      celery_app_image:
        description: >-
          For C(container), an image that hosts pull (C(registry.example/shop:1.4)), built as C(containers/Containerfile) has it. Unless it
          is named, one is built on the controller and brought to the hosts. A name stands for one image for ever: a new one has another
          tag.
        type: str
        default: ""
      celery_app_podman_options:
        description: Further options of C(podman run) for containers (C([--device=/dev/dri])).
        type: list
        elements: str
        default: []
      celery_app_requirements:
        description: >-
          Its requirements, all pinned, or its lock file (C(uv.lock), C(poetry.lock)): a path in the source; for a wheel, a path on the
          controller.
        type: str
        default: requirements.txt
      celery_app_lock_extras:
        description: Extras of the project that its lock file is asked for (C([worker])).
        type: list
        elements: str
        default: []
      celery_app_lock_groups:
        description: Groups of dependencies that its lock file is asked for, besides what the project needs in any case.
        type: list
        elements: str
        default: []
      celery_app_python:
        description: >-
          The Python on the hosts that the application's virtual environment is made of: a path, for one that Debian does not have
          (C(/opt/python3.14/bin/python3.14)).
        type: str
        default: python3
      celery_app_uv:
        description: >-
          A uv on the hosts that builds the virtual environment in place of pip, in a third of the time (C(/usr/local/bin/uv)). Empty
          for pip.
        type: str
        default: ""
      celery_app_build_packages:
        description: >-
          Debian packages that are there while a release is built, and then removed, but for those that the host had before (C([gcc,
          libpq-dev, python3-dev])). What the application needs when it runs is C(celery_app_packages).
        type: list
        elements: str
        default: []
      celery_app_vendor:
        description: >-
          Whether wheels of all that the application, the runtime package and Flower need are gathered on the controller, by uv and pip,
          and brought with the release: for hosts that reach no package index.
        type: bool
        default: false
      celery_app_build_environment:
        description: >-
          Environment variables of pip while a release is built or gathered (C(celery_app_vendor)), and of what it starts: a package index
          of your own with its login (C(PIP_INDEX_URL), C(PIP_EXTRA_INDEX_URL)), a proxy (C(HTTPS_PROXY)), a compiler's options. May be
          secret.
        type: dict
        default: {}
      celery_app_application:
        description: >-
          The Celery application, as C(celery -A) takes it: module:attribute. Or the Flask application that uses it, or a factory of
          either without arguments.
        type: str
        required: true
      celery_app_exclude:
        description: Names in the source, with globs, that are not deployed; nor is what its .gitignore files name, and git does not track.
        type: list
        elements: str
        default: []
      celery_app_include:
        description: >-
          Files, by name or path in the source, with globs, that are deployed though a .gitignore names them or they are a .env
          file. Those that are left out are named in a warning.
        type: list
        elements: str
        default: []
      celery_app_python_path:
        description: Folders in the source that modules are imported from, besides the source itself (src).
        type: list
        elements: str
        default: []
      celery_app_install:
        description: >-
          Whether a source that says how it is built (build-system in its pyproject.toml, or a setup.py) is installed into the virtual
          environment, so that its version and its entry points can be found.
        type: bool
        default: true
      celery_app_user:
        description: The user that the services run as; C(celery-<application>) if unset. Another one for each application of a host.
        type: str
      celery_app_home:
        description: Folder for the releases, C(/opt/celery/<application>) if unset. The one that runs is its link C(current).
        type: path
      celery_app_keep_releases:
        description: Releases that are kept besides the one that runs, to go back to.
        type: int
        default: 3
      celery_app_packages:
        description: Debian packages that the application needs (libpq5, say).
        type: list
        elements: str
        default: []
      celery_broker:
        description: Which of the site's brokers carries the tasks. Results are kept in Redis in both cases.
        type: str
        choices: [redis, rabbitmq]
        default: redis
      celery_app_redis_password:
        description: Password of the application's user in Redis and Sentinel, at least 24 characters.
        type: str
      celery_app_rabbitmq_password:
        description: Password of the application's user in RabbitMQ, at least 24 characters. Needed where that is the broker.
        type: str
      celery_app_broker_url:
        description: >-
          Broker, without password. By celery_broker all nodes of RabbitMQ, or the Sentinels if there are any, else Redis, if unset.
        type: str
      celery_app_broker_password:
        description: Password for the broker, of a provider as it was given. One of the two above if unset.
        type: str
      celery_app_result_backend:
        description: >-
          Result backend, without password; empty for none. If unset, the application's own if it is none of the deployment's
          (django-db), or else database 1 of Redis.
        type: str
      celery_app_result_backend_password:
        description: Password for the result backend, of a provider as it was given. That for Redis if unset.
        type: str
      celery_app_sentinel_user:
        description: User of Sentinels that others run, where they have users.
        type: str
        default: ""
      celery_app_sentinel_password:
        description: Password of Sentinels that others run, as it was given; not that of the Redis behind them. None if unset.
        type: str
      celery_app_tls_ca_file:
        description: >-
          File on the hosts with the CAs that sign the certificates of broker and result backend. The site's own (pki_ca_file), or, for
          those of others, the system's, if unset.
        type: str
      celery_app_queues:
        description: >-
          All queues, by name, or as {name, priority} where tasks get that priority unless their route says otherwise.
          A task sent to any other is an error for its sender.
        type: list
        elements: raw
        default: [default]
      celery_app_default_queue:
        description: Queue of the tasks that have no route. The application's own, or default, if unset.
        type: str
      celery_app_routes:
        description: >-
          Queue and priority (0 to 9) by task name, globs allowed; the first match wins, and these before the application's own.
          In Redis, 0 is the most urgent one.
          RabbitMQ 4.0 (Debian 13) hands out two of 5 to 9 for each one of 0 to 4; 3.10 (Debian 12) knows none.
        type: dict
        default: {}
      celery_app_soft_time_limit:
        description: >-
          Seconds until a task is told to stop. Its result must be stored by then, which takes some 10 s in a failover of Redis. The
          application's own, or 600, if unset.
        type: int
      celery_app_time_limit:
        description: Seconds until the process of a task is killed. The application's own, or 900, if unset.
        type: int
      celery_app_visibility_timeout:
        description: >-
          With kombu's own transport (redis_transport), seconds until Redis hands out again what a lost worker had taken: more than the
          longest task and countdown. With ours, that is the end of its lease. The application's own, or 3600, if unset.
        type: int
      celery_app_result_expires:
        description: Seconds that results are kept. The application's own, or 86400, if unset.
        type: int
      celery_app_max_tasks_per_child:
        description: Tasks after which a process of a worker is replaced. The application's own, or 1000, if unset.
        type: int
      celery_app_timezone:
        description: >-
          Time zone of schedules (Europe/Berlin), and the services' local time. If unset, schedules have the application's own (also
          Django's TIME_ZONE), or UTC, and the local time is the host's. Logs have UTC in any case.
        type: str
      celery_app_settings:
        description: >-
          Further settings of the runtime package, by name, of the table in runtime/README.md: those that have no variable of their own.
          What is unset has the package's default.
        type: dict
        default: {}
      celery_app_encryption_keys:
        description: Keys as C(celery-platform generate-key) prints them. The first one writes, all read.
        type: list
        elements: str
        default: []
      celery_app_alert_webhook:
        description: URL that alerts are posted to, in the form that Slack takes. A secret; empty for none.
        type: str
        default: ""
      celery_app_deploy_commands:
        description: >-
          Commands that a new release needs before it runs (python manage.py migrate), run on one host by celery-exec. Quotes group words;
          for variables, pipes and other shell syntax, use C(sh -c '...').
        type: list
        elements: str
        default: []
      celery_app_deploy_serial:
        description: >-
          How many hosts switch to a new revision at once: a number, a share (C(50%)), or a list of them, one after the other. With
          C([1, 100%]) one host goes first, and the others follow if its services have come up.
        type: raw
        default: 1
      celery_app_rollback_commands:
        description: >-
          Commands that undo what the release that runs has changed in a database, run by it on one host before C(make rollback) leaves it
          (C(python manage.py migrate orders 0007)).
        type: list
        elements: str
        default: []
      celery_app_after:
        description: >-
          Further systemd units that workers, beat and producers start after and stop before, such as C(postgresql.service). This only sets
          the order, and starts no unit.
        type: list
        elements: str
        default: []
      celery_app_environment:
        description: >-
          Further environment variables of the application, each a text, which arrives as it is written: numbers, yes and no in quotes.
          Everyone on the host can read them, so no secrets.
        type: dict
        default: {}
      celery_app_credentials:
        description: >-
          Secrets of the application, by name; files in $CREDENTIALS_DIRECTORY that only its services can read, each a text and nothing
          else. NAME_FILE in their environment is the path of each.
        type: dict
        default: {}
      celery_app_secret_environment:
        description: >-
          Secrets that the application reads from environment variables, each a text; only its services and C(celery-exec) have them. In
          logs, alerts and answers to remote control they are hidden, so no ordinary words.
        type: dict
        default: {}
      celery_app_log_days:
        description: Days that log files in /var/log/celery/<application> are kept.
        type: int
        default: 14
      celery_app_state_folders:
        description: >-
          Folders in the source that the application writes to (C([logs, media])). In a release, each is a link into the state directory, so
          that what is written there is the same for all releases. What the source has in them is not deployed.
        type: list
        elements: str
        default: []
      celery_app_state_files:
        description: Files in the source that the application writes to (C([db.sqlite3, app.log])), kept as C(celery_app_state_folders) are.
        type: list
        elements: str
        default: []
      celery_app_writable_paths:
        description: >-
          Folders that the services may write to, besides their state directory /var/lib/celery/<application>, which is their HOME. One
          that does not exist is created for them; of others neither owner nor mode is changed.
        type: list
        elements: str
        default: []
      celery_app_sandbox_allow:
        description: >-
          What the sandbox lets the application do, each for a price (README.md). The host's figures (proc), other users' processes
          (processes), just-in-time compilers (jit), priorities and CPUs (nice), devices such as GPUs (devices), and network
          interfaces (netlink).
        type: list
        elements: str
        choices: [proc, processes, jit, nice, devices, netlink]
        default: []
      celery_app_egress:
        description: >-
          Where the services may connect to, as groups, hosts, networks, or C(everywhere). Their brokers, their result backend, the host's
          resolvers and the host itself are always among it.
        type: list
        elements: str
        default: [everywhere]
      celery_app_build_directory:
        description: Folder on the controller for packed releases. The user's cache if unset.
        type: path
