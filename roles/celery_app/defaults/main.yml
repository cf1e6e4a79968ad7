---
# Name of the application, which its units, its folders, its user in the broker and its keys in Redis have.
# celery_app_name:
# Where the application is: a folder or a wheel on the controller, or a git repository (https://host/path.git@version, git@host:path.git).
# celery_app_source:
# Its requirements, all pinned, or its lock file (uv, Poetry, Pipenv): a path in the source; for a wheel, a path on the controller.
celery_app_requirements: requirements.txt
# Extras and groups of dependencies that its lock file is asked for, besides what the project needs in any case.
celery_app_lock_extras: []
celery_app_lock_groups: []
# The member of a uv workspace whose dependencies are installed.
celery_app_lock_member: ""
# The Celery application, as `celery -A` takes it: module:attribute. Or the Flask application that uses it,
# or a factory of either without arguments.
# celery_app_application:
# Names or paths in the source, with globs, that are not deployed; nor is what its .gitignore files name, and git does not track.
celery_app_exclude: []
# Files, by name or path in the source, with globs, that are deployed though a .gitignore names them or they are a .env file.
celery_app_include: []
# Folders in the source that modules are imported from, besides the source itself (src).
celery_app_python_path: []
# Whether a source that says how it is built (pyproject.toml, setup.py) is installed into the virtual environment, so that its
# version and its entry points can be found.
celery_app_install: true
# Whether its services run as programs of the host (service), or in an image that Podman runs for systemd (container; from Debian 13).
celery_app_runtime: service
# For container, an image that hosts pull (registry.example/shop:1.4), built as containers/Containerfile has it. Unless it is named, one is
# built on the controller and brought to the hosts. A name stands for one image for ever: a new one has another tag.
celery_app_image: ""
# Further options of `podman run`.
celery_app_podman_options: []
# The user that the services run as.
celery_app_user: "celery-{{ celery_app_name }}"
# Folder for the releases. The one that runs is its link `current`.
celery_app_home: "/opt/celery/{{ celery_app_name }}"
# Releases that are kept besides the one that runs, to go back to.
celery_app_keep_releases: 3
# The application's Python: Debian's python3, a version to install ("3.12"), or the path of an interpreter on the hosts.
celery_app_python: python3
# Another source for that version: {mirror} or {archive, sha256}.
celery_app_python_download: {}
# Commands that run once for each release on every host, while its source is writable (python manage.py collectstatic --noinput).
celery_app_build_commands: []
# The installer: auto (the controller's uv where it can replace pip), "" (pip), or the path of a uv on the hosts.
celery_app_uv: auto
# Debian packages that are there while a release is built, and are removed then (gcc, python3-dev, libpq-dev).
celery_app_build_packages: []
# Environment variables of pip while a release is built: a package index of your own with its login (PIP_INDEX_URL), a proxy.
celery_app_build_environment: {}
# Any text. Change it to create a new release whose dependencies are installed again instead of being reused.
celery_app_build_id: ""
# Whether wheels of all that it and the runtime package need are gathered on the controller and brought with the release: for hosts
# that reach no package index.
celery_app_vendor: false
# Debian packages that the application needs (libpq5, say).
celery_app_packages: []
# Which of the site's brokers carries the tasks: redis or rabbitmq. Results are kept in Redis in both cases. (Named for the
# site, whose choice it is.)
celery_broker: redis # noqa: var-naming[no-role-prefix]
# Passwords of the application's user in Redis and in RabbitMQ. No defaults: the vault sets those that are needed.
# celery_app_redis_password:
# celery_app_rabbitmq_password:
# Another broker and result backend than those of this inventory, without passwords: those are the variables below them.
celery_app_broker_url: "{{ __celery_app.default_broker_url }}"
celery_app_broker_password: "{{ celery_app_rabbitmq_password if celery_broker == 'rabbitmq' else celery_app_redis_password }}"
celery_app_result_backend: "{{ __celery_app.default_result_backend }}"
celery_app_result_backend_password: "{{ celery_app_redis_password }}"
# User and password of Sentinels that others run, if they want any: those above are of the Redis behind them. What they call the master is
# redis_sentinel_master.
celery_app_sentinel_user: ""
# celery_app_sentinel_password:
# CA bundle on the hosts for a managed broker or result backend. By default, the system's CAs verify these servers. The inventory's own
# servers are always verified against pki_ca_file alone. Connections to external Sentinels use TLS if this is not empty.
celery_app_tls_ca_file: "{{ pki_ca_file if __celery_app.uses_own else '' }}"
# All queues: a name, or {name, priority}. A task sent to any other is an error for its sender.
celery_app_queues: [default]
# Queue of the tasks that have no route. This and what follows with no value: the application's own, or else the runtime
# package's, which is named.
celery_app_default_queue: # default
# Queue and priority (0 to 9) by task name, globs allowed; the first match wins. In Redis, 0 is the most urgent one. RabbitMQ
# 4.0 (Debian 13) favours 5 to 9 over 0 to 4 by 2:1; 4.3 delivers the highest first; 3.10 (Debian 12) ignores priorities.
celery_app_routes: {}
# Seconds until a task is told to stop, and until its process is killed.
celery_app_soft_time_limit: # 600
celery_app_time_limit: # 900
# With kombu's own transport, seconds until Redis hands out again what a lost worker had taken: more than the longest task and countdown.
celery_app_visibility_timeout: # 3600
# Seconds that results are kept.
celery_app_result_expires: # 86400
# Tasks after which a process of a worker is replaced.
celery_app_max_tasks_per_child: # 1000
# Time zone of schedules, and the services' local time, which is the host's if unset. Their logs have UTC in any case.
celery_app_timezone: # UTC
# Further settings of the runtime package, by name; all of them: runtime/README.md.
celery_app_settings: {}
# Keys for settings.encryption, as `celery-platform generate-key` prints them. The first one writes, all read.
celery_app_encryption_keys: []
# URL that alerts are posted to, in the form that Slack takes. A secret; empty for none.
celery_app_alert_webhook: "{{ '' if groups['monitoring'] | default([]) else alertmanager_webhook }}"
# Commands to run on one host before a new release starts, and when they or the application's environment change.
celery_app_deploy_commands: []
# Commands that undo what the release that runs has changed in a database, run by it on one host before `celery-stack rollback` leaves it
# (python manage.py migrate orders 0007).
celery_app_rollback_commands: []
# How many hosts switch to a new revision at once: a number, a share (50%), or a list of them, one after the other: with [1, 100%] one host
# goes first, and the others follow if its services have come up.
celery_app_deploy_serial: 1
# Seconds to watch each host after a new release.
celery_app_deploy_watch: 0
# Further systemd units that workers, beat and producers start after and stop before, such as postgresql.service.
celery_app_after: []
# Further environment variables of the application. Everyone on the host can read them: no secrets.
celery_app_environment: {}
# Secrets of the application, by name: files in $CREDENTIALS_DIRECTORY that only its services can read, and by NAME_FILE in their
# environment the path of each.
celery_app_credentials: {}
# Secrets that the application reads from environment variables (SECRET_KEY, DATABASE_URL): of its services alone. What they
# hold is hidden wherever services show something, so no ordinary words.
celery_app_secret_environment: {}
# Environment variables in which the application expects the broker's URL, with the password (PRETALX_CELERY_BROKER).
celery_app_broker_url_variables: []
# Environment variables in which the application expects the URL of a Redis for its own use (REDIS_URL).
celery_app_cache_url_variables: []
# Whether each host must connect to the application's database before a deploy migrates or switches anything.
celery_app_check_database: false
# Configuration files that only the application's services can read: {name, content, variable, importable}.
celery_app_config_files: []
# Commands that run from the release beside the workers, continuously or on a schedule: {name, command, schedule, hosts}.
celery_app_companions: []
# Whether web servers and other producers may inspect workers and revoke tasks. They can always ping.
celery_app_producer_control: false
# Whether producers may manage RedBeat entries.
celery_app_producer_redbeat: false
# Days that log files in /var/log/celery/<application> are kept.
celery_app_log_days: 14
# Folders that the services may write to, besides their state directory /var/lib/celery/<application>, which is their HOME.
celery_app_writable_paths: []
# Folders in the source that the application writes to (logs, media): each is a link into the state directory, the same for all releases.
celery_app_state_folders: []
# Files in the source that it writes to (db.sqlite3, app.log), likewise.
celery_app_state_files: []
# Umask of workers, beat and celery-exec, in quotes. "0027" lets the group read new files, and "0007" also lets it write them.
celery_app_umask: "{{ __celery_app.default_umask }}"
# With the allowance shared_files: an existing group, such as www-data, that the services join and share the state folders with.
celery_app_shared_group: ""
# Sandbox restrictions to lift: proc, processes, jit, nice, devices, netlink, shared_files, browser. README.md explains each.
celery_app_sandbox_allow: []
# Where the services may connect to: groups, hosts, networks, or everywhere. Their brokers, their result backend, the host's resolvers and
# the host itself are always among it.
celery_app_egress: [everywhere]
# Folder on the controller for packed releases.
celery_app_build_directory: "{{ lookup('ansible.builtin.env', 'XDG_CACHE_HOME')
  | default(lookup('ansible.builtin.env', 'HOME') ~ '/.cache', true) }}/celery-platform"
