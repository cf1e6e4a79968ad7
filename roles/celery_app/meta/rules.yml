---
probes:
  - name: host
    module: probe_host
    arguments:
      packages: "{{ __celery_app_packages }}"
      paths:
        - /etc/celery
        - "{{ celery_app_home }}/releases"
        - "{{ celery_app_python }}"
        - "{{ celery_app_uv }}"
        - /sys/fs/cgroup/cgroup.controllers
        - /sys/fs/cgroup/unified
  - name: order
    module: unit_order
    when: celery_app_after | length > 0 and celery_app_after | invalid_unit_names | length == 0
    arguments:
      after: "{{ celery_app_after }}"
      # The target is ordered after the services that it wants.
      services: ["{{ site_app_units }}-worker@*.service", "{{ site_app_units }}-beat.service", multi-user.target]
runtime_settings: [site_runtime_defaults, celery_app_settings, site_runtime_settings, site_runtime_connections]
runtime_secrets: __celery_app_runtime_secrets
environments: [celery_app_build_environment, celery_app_environment, celery_app_secret_environment]
service_environments: [celery_app_environment, celery_app_secret_environment]
secret_environments: [celery_app_secret_environment]
warnings:
  - that: __common_probe.order.missing | default([]) | length == 0
    text: >-
      celery_app_after names {{ __common_probe.order.missing | join(', ') }}, which is not installed on {{ inventory_hostname }} and has no
      effect there.
  - that: >-
      (celery_app_deploy_commands + celery_app_rollback_commands)
      | shell_syntax(__celery_app_other_variables + celery_app_secret_environment | list) | length == 0
    text: >-
      Deploy and rollback commands are not run by a shell, so these are passed on as plain text: {{ (celery_app_deploy_commands
      + celery_app_rollback_commands) | shell_syntax(__celery_app_other_variables + celery_app_secret_environment | list) | join(' ') }}
      (for shell syntax, write the command as sh -c '...').
rules:
  - variable: celery_app_settings
    that: not __common_probe.ownership.legacy or celery_app_settings.encryption | default('off') not in ['on', true]
    found: "'encryption: on, and version 0.1.0 runs on ' ~ inventory_hostname"
    allowed: >-
      encryption: migrate for the upgrade, or waiting tasks become unreadable. Set it to "on" again when no task, result or dead letter of
      0.1.0 is left
  - variable: celery_app_name
    that: celery_app_name is match('^[a-z][a-z0-9_-]{0,24}$') and celery_app_name not in __celery_app_taken_names
    allowed: >-
      at most 25 lower-case letters, digits, _ and -, beginning with a letter; and none of {{ __celery_app_taken_names | join(', ') }},
      which folders and users of this bundle are called
  - variable: celery_app_source
    that: __celery_app_is_git or __celery_app_source is exists
    allowed: >-
      an existing folder or wheel on this machine (a relative path starts at {{ __celery_app_top }}; ~ is not expanded), or a repository as
      git+https://host/path@version or git+ssh://git@host/path@version
  - variable: celery_app_source
    that: not __celery_app_is_git or (__celery_app_git_parts | length > 0 and celery_app_source is not search('#(egg|subdirectory)='))
    found: __celery_app_source_shown
    allowed: >-
      a repository as git+https://host/path@version or git+ssh://git@host/path@version (with a slash after the host), without #egg= or
      #subdirectory=
  - variable: celery_app_source
    that: site_app_hosts | map('extract', hostvars) | map(attribute='celery_app_source', default='') | unique | length == 1
    found: site_app_hosts | map('extract', hostvars) | map(attribute='celery_app_source', default='') | unique
    allowed: one source for all hosts of the application {{ celery_app_name }}; another application has another celery_app_name
  - variable: celery_app_runtime
    that: celery_app_runtime == 'service' or 'podman' in site_release
    allowed: >-
      service on {{ site_release_name }}, whose Podman makes no units as this needs them; container on {{ site_releases | dict2items
      | selectattr('value.podman', 'defined') | map(attribute='key') | join(', ') }}
  - variable: celery_app_runtime
    that: celery_app_runtime == 'service' or celery_app_image != ''
      or lookup('ansible.builtin.pipe', 'command -v podman docker || true') != ''
    allowed: container only where this machine has podman or docker, which builds the image, or where celery_app_image names one
  - variable: celery_app_image
    that: celery_app_image == '' or (celery_app_runtime == 'container'
      and celery_app_image is match('^[a-z0-9][a-z0-9.-]*(:[0-9]+)?(/[a-z0-9._-]+)+(:[A-Za-z0-9._-]+|@sha256:[0-9a-f]{64})$'))
    allowed: with celery_app_runtime container, an image's full name with its tag or digest (registry.example/shop:1.4); or ""
  - variable: celery_app_sandbox_allow
    that: celery_app_runtime == 'service' or celery_app_sandbox_allow | length == 0
    found: celery_app_sandbox_allow
    allowed: nothing with celery_app_runtime container, whose sandbox is Podman's; what it must allow, celery_app_podman_options says
  - variable: celery_app_deploy_serial
    that: "[celery_app_deploy_serial] | flatten | map('string') | reject('match', '^([1-9][0-9]*|[1-9][0-9]?%|100%)$') | length == 0"
    allowed: a number of hosts, a share of them (50%), or a list of both ([1, 100%])
  - variable: celery_app_after
    that: celery_app_after | invalid_unit_names | length == 0
    found: celery_app_after | invalid_unit_names
    allowed: full names of systemd units, such as postgresql.service or postgresql@15-main.service
  - variable: celery_app_after
    that: __common_probe.order.cycles | default([]) | length == 0
    found: __common_probe.order.cycles
    allowed: units that do not themselves start after the workers, beat or multi-user.target, which would be an ordering cycle
  - variable: celery_app_deploy_commands
    that: celery_app_deploy_commands | invalid_commands | length == 0
    found: celery_app_deploy_commands | invalid_commands
    allowed: commands that are not empty, and whose quotes are closed
  - variable: celery_app_rollback_commands
    that: celery_app_rollback_commands | invalid_commands | length == 0
    found: celery_app_rollback_commands | invalid_commands
    allowed: commands that are not empty, and whose quotes are closed
  - variable: celery_app_user
    that: __celery_app_others_here | selectattr('celery_app_user', 'defined') | selectattr('celery_app_user', 'equalto', celery_app_user)
      | length == 0
    allowed: a user for each application of a machine ({{ site_machine_names | join(', ') }}), or none of them could keep a secret
  - variable: celery_app_home
    that: __celery_app_others_here | selectattr('celery_app_home', 'defined') | selectattr('celery_app_home', 'equalto', celery_app_home)
      | length == 0
    allowed: a folder for each application of a machine ({{ site_machine_names | join(', ') }})
  - variable: "{{ site_applications | shared_passwords(celery_app_name) | first | default('celery_app_redis_password') }}"
    that: site_applications | shared_passwords(celery_app_name) | length == 0
    found: "'that of another application, too'"
    allowed: a password of its own for each application, in group_vars of its hosts, or each could log in as the other
  - variable: celery_app_requirements
    that: __celery_app_is_git or __celery_app_source is not exists or __celery_app_requirements is file
    allowed: a file in celery_app_source (requirements.txt, uv.lock, poetry.lock) or, where that is a wheel, on this machine
  - variable: celery_app_python
    that: >-
      celery_app_python == 'python3'
      or celery_app_python is match('^/[A-Za-z0-9._/@+-]+$') and celery_app_python in __common_probe.host.paths
    allowed: python3, or the absolute path of a Python that is on the host, of letters, digits, . _ / @ + and -
  - variable: celery_app_python
    that: celery_app_python != 'python3' or ansible_facts['python_version'] is version('3.11', '>=')
    allowed: the path of a Python 3.11 or later, which the runtime package needs; python3 is {{ ansible_facts['python_version'] }} there
  - variable: celery_app_uv
    that: celery_app_uv == '' or celery_app_uv is match('^/') and celery_app_uv in __common_probe.host.paths
    allowed: the absolute path of a uv that is on the host, or "" for pip
  - variable: celery_app_vendor
    that: not celery_app_vendor or celery_app_python == 'python3'
    allowed: false where celery_app_python is a Python of your own, whose version is not known on the controller
  - variable: celery_app_build_packages
    that: celery_app_build_packages | length == 0 or not packages_vendor
    found: celery_app_build_packages
    allowed: >-
      none where packages come from the controller (packages_vendor), which keeps none for a later build: wheels, which it gathers as
      well (celery_app_vendor), need no compiler
  - variable: celery_app_egress
    that: __celery_app_egress.problems | length == 0
    found: __celery_app_egress.problems
    allowed: groups, hosts and networks, or everywhere; names of others' brokers must be known on this machine, too
  # By these, systemd tells the packets of a service.
  - variable: celery_app_egress
    that: "'everywhere' in celery_app_egress or __common_probe.host.paths | select('match', '/sys/fs/cgroup/') | length > 0"
    found: "'bounds, and ' ~ inventory_hostname ~ ' has no cgroup v2'"
    allowed: everywhere, on a host without cgroup v2
  # Their URLs do not say whether they speak TLS, so services take one answer for all brokers.
  - variable: redis_tls
    that: redis_tls or not site_app_uses_own_sentinel or not __celery_app_tls
    allowed: true, as long as the application's other broker speaks TLS (rabbitmq_tls)
  - variable: celery_app_user
    that: celery_app_user is match('^[a-z_][a-z0-9_-]{0,31}$')
    allowed: a name of at most 32 lower-case letters, digits, _ and -
  - variable: celery_app_home
    that: celery_app_home is match('^/[A-Za-z0-9._/@+-]+$')
    allowed: an absolute path of letters, digits, . _ / @ + and -
  - variable: celery_app_environment
    that: celery_app_environment | select('in', __celery_app_credential_variables) | length == 0
    found: celery_app_environment | select('in', __celery_app_credential_variables)
    allowed: names that are not those of celery_app_credentials (NAME_FILE), which are set, too
  - variable: celery_app_secret_environment
    that: celery_app_secret_environment | select('in', __celery_app_other_variables) | length == 0
    found: celery_app_secret_environment | select('in', __celery_app_other_variables)
    allowed: names that celery_app_environment and celery_app_credentials (NAME_FILE) do not set, too
  - variable: celery_app_state_folders
    that: celery_app_state_folders | reject('match', '^(?!.*\.\.)[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9._-]+)*/?$') | length == 0
    found: celery_app_state_folders | reject('match', '^(?!.*\.\.)[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9._-]+)*/?$')
    allowed: paths in celery_app_source, of letters, digits, . _ - and /, without .. in them
  - variable: celery_app_state_files
    that: celery_app_state_files | reject('match', '^(?!.*\.\.)[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9._-]+)*$') | length == 0
    found: celery_app_state_files | reject('match', '^(?!.*\.\.)[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9._-]+)*$')
    allowed: paths in celery_app_source, of letters, digits, . _ - and /, without .. in them
  - variable: celery_app_writable_paths
    that: celery_app_writable_paths | reject('match', '^(/(?![.][.]?(/|$))[A-Za-z0-9._@+-]+)+$') | length == 0
    found: celery_app_writable_paths | reject('match', '^(/(?![.][.]?(/|$))[A-Za-z0-9._@+-]+)+$')
    allowed: absolute paths of letters, digits, . _ / @ + and -
  - variable: celery_app_writable_paths
    that: celery_app_writable_paths | select('match', __celery_app_closed_paths) | length == 0
    found: celery_app_writable_paths | select('match', __celery_app_closed_paths)
    allowed: >-
      folders elsewhere than in /boot, /dev, /etc, /opt/celery, /proc, /sys and /usr, which are the host's, /home, /root, /run, /tmp and
      /var/tmp, which the services do not see, and celery_app_home. Their state directory, {{ site_app_state }}, can be written to
      in any case
  - variable: celery_broker
    that: celery_broker != 'rabbitmq' or groups['rabbitmq'] | default([]) | length > 0
    allowed: rabbitmq only with hosts in the group rabbitmq
  - variable: celery_app_time_limit
    that: celery_broker != 'rabbitmq' or site_time_limit | int * 2 < rabbitmq_consumer_timeout
    allowed: >-
      less than half of rabbitmq_consumer_timeout ({{ rabbitmq_consumer_timeout }}), since a task also waits in a worker,
      and RabbitMQ would hand out tasks that still run
  - variable: celery_app_credentials
    that: celery_app_credentials | reject('match', '^(?![.][.]?$)[A-Za-z0-9_.-]{1,200}$') | length == 0
    found: celery_app_credentials | reject('match', '^(?![.][.]?$)[A-Za-z0-9_.-]{1,200}$')
    allowed: names of letters, digits, _ . and -
  - variable: celery_app_credentials
    that: celery_app_runtime == 'service' or 'environment' not in celery_app_credentials
    found: "['environment']"
    allowed: other names with celery_app_runtime container, where this file holds celery_app_secret_environment
  - variable: celery_app_credentials
    that: celery_app_credentials | select('in', __celery_app_runtime_secrets) | length == 0
    found: celery_app_credentials | select('in', __celery_app_runtime_secrets)
    allowed: >-
      secrets of the application, by other names: the runtime package reads its own by these. They are celery_app_broker_password,
      celery_app_result_backend_password, celery_app_sentinel_password, celery_app_encryption_keys and celery_app_alert_webhook
  - variable: celery_app_credentials
    that: __celery_app_credential_variables | unique | length == celery_app_credentials | length
    found: celery_app_credentials | list
    allowed: names that differ in letters and digits, since the environment has the path of each as NAME_FILE
  - variable: celery_app_credentials
    that: celery_app_credentials.values() | reject('string') | length == 0
    found: celery_app_credentials | dict2items | rejectattr('value', 'string') | map(attribute='key')
    allowed: text, in quotes where it looks like something else ("12345678", "no")
  - variable: celery_app_credentials
    that: celery_app_credentials | dict2items | selectattr('value', 'match', '^$|.*ANSIBLE_VAULT') | length == 0
    found: celery_app_credentials | dict2items | selectattr('value', 'match', '^$|.*ANSIBLE_VAULT') | map(attribute='key')
    allowed: a value for each, decrypted (these have none)
