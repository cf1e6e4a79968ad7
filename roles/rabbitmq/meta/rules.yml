---
probes:
  - name: host
    module: probe_host
    arguments:
      binds: "{{ rabbitmq_bind }}"
      disks: [{path: "{{ site_rabbitmq_data }}", needed_mb: "{{ __rabbitmq_disk_needed_mb }}"}]
      names: "{{ __rabbitmq_resolved_names }}"
      packages: ["{{ __rabbitmq_package }}"]
  - name: rabbitmq
    module: rabbitmq_info
    arguments:
      node: "{{ __rabbitmq_node }}"
      package: "{{ __rabbitmq_package }}"
      cookie: "{{ rabbitmq_cookie | default('') }}"
      cookie_file: "{{ __rabbitmq_cookie_file }}"
  - name: rabbitmq_check
    module: rabbitmq_check
    arguments:
      node: "{{ __rabbitmq_node }}"
      nodes: "{{ __rabbitmq_nodes }}"
      settings: "{{ __rabbitmq_settings_text }}"
      plugins: "{{ rabbitmq_plugins }}"
      pending_files: "{{ __rabbitmq_pending_files }}"
warnings:
  - that: not __rabbitmq_checked.unused | default([])
    text: "{{ inventory_hostname }} has data of other RabbitMQ nodes, which is not served: {{ __rabbitmq_checked.unused | join(', ') }}"
  - that: inventory_hostname != __rabbitmq_present | first or __rabbitmq_nodes | length is odd
    text: >-
      {{ __rabbitmq_nodes | length }} nodes of RabbitMQ survive the loss of no more of them than
      {{ __rabbitmq_nodes | length - 1 }} would, and if the network cuts them in halves, both stand still. Make it an odd number.
rules:
  - variable: group rabbitmq
    that: __rabbitmq_nodes | length >= rabbitmq_minimum_nodes
    found: groups['rabbitmq'] | default([])
    file: hosts.yml
    allowed: at least three hosts, so that queues survive the loss of one (rabbitmq_minimum_nodes says how many are enough for you)
  - variable: rabbitmq_host
    that: >-
      rabbitmq_host is match('^[A-Za-z0-9_.-]+$' if __rabbitmq_adopted else '^(?![0-9]+$)[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
      and __rabbitmq_nodes | unique | length == __rabbitmq_nodes | length
    found: __rabbitmq_group_names
    file: hosts.yml
    allowed: a short name for each host, of lower-case letters, digits and -, other than those of the other hosts
  - variable: rabbitmq_host
    that: __rabbitmq_wrong_names | length == 0
    found: "'on ' ~ inventory_hostname ~ ': ' ~ __rabbitmq_wrong_names | join(', ')"
    allowed: >-
      names that stand for an IPv4 address that all nodes reach (look at /etc/hosts); or in rabbitmq_address of each host an IPv4
      address, or of each an IPv6 address
  - variable: rabbitmq_node_name
    that: rabbitmq_node_name is match('^[A-Za-z0-9_-]+$')
    allowed: a name of letters, digits, _ and -
  - variable: "{{ __rabbitmq_problems.data.variable | default('rabbitmq_host') }}"
    that: __rabbitmq_problems.data is not defined
    found: "'on ' ~ inventory_hostname ~ ': ' ~ __rabbitmq_problems.data.found"
    file: hosts.yml
    allowed: "{{ __rabbitmq_problems.data.allowed }}"
  - variable: "{{ __rabbitmq_problems.takeover.variable | default('site_takeover') }}"
    that: __rabbitmq_problems.takeover is not defined
    found: "'on ' ~ inventory_hostname ~ ': ' ~ __rabbitmq_problems.takeover.found"
    allowed: "{{ __rabbitmq_problems.takeover.allowed }}"
  - variable: "{{ __rabbitmq_problems.settings.variable | default('rabbitmq_settings') }}"
    that: __rabbitmq_problems.settings is not defined
    found: "'on ' ~ inventory_hostname ~ ': ' ~ __rabbitmq_problems.settings.found"
    allowed: "{{ __rabbitmq_problems.settings.allowed }}"
  - variable: group rabbitmq
    that: __rabbitmq_adopted or __rabbitmq_problems.data is defined or __rabbitmq_foreign_nodes | length == 0
    found: "'on ' ~ inventory_hostname ~ ': a cluster with nodes that no run has configured: ' ~ __rabbitmq_foreign_nodes | join(', ')"
    file: hosts.yml
    allowed: all nodes of the cluster. Add their hosts, or remove the nodes with rabbitmqctl forget_cluster_node
  - variable: rabbitmq_port
    that: __rabbitmq_ports | map('int') | select('ge', 1024) | select('le', 65535) | unique | length == __rabbitmq_ports | length
    found: __rabbitmq_ports
    allowed: different ports from 1024 to 65535 for it, rabbitmq_management_port, rabbitmq_metrics_port and rabbitmq_metrics_tls_port
  - variable: rabbitmq_memory_watermark
    that: 0 <= rabbitmq_memory_watermark | float <= 1
    allowed: a fraction of the host's memory, from 0 to 1
  - variable: rabbitmq_net_ticktime
    that: rabbitmq_net_ticktime | int > 0
    allowed: a positive number of seconds
  - variable: rabbitmq_consumer_timeout
    that: rabbitmq_consumer_timeout | int > 0
    allowed: a positive number of seconds
  - variable: rabbitmq_dead_letters_expire
    that: rabbitmq_dead_letters_expire | int >= 0
    allowed: a number of seconds that is not negative
  - variable: rabbitmq_dead_letters_max
    that: rabbitmq_dead_letters_max | int >= 0
    allowed: a number that is not negative
  - variable: rabbitmq_bind
    that: rabbitmq_bind | length > 0
    allowed: at least one address
  - variable: rabbitmq_bind
    that: rabbitmq_bind | select('search', '[][ ]') | length == 0
    found: rabbitmq_bind | select('search', '[][ ]')
    allowed: addresses of the host, those of IPv6 without brackets
  - variable: rabbitmq_bind
    that: rabbitmq_bind | select('in', __common_probe.host.foreign_binds) | length == 0
    found: rabbitmq_bind | select('in', __common_probe.host.foreign_binds)
    allowed: >-
      addresses of {{ inventory_hostname }}. Where Ansible reaches it by another one, rabbitmq_address says by which other hosts do
  - variable: rabbitmq_tls
    that: not rabbitmq_tls or 'pki' in group_names
    found: "'no certificate for ' ~ inventory_hostname"
    file: hosts.yml
    allowed: hosts of the group pki where RabbitMQ has clients on other hosts (false switches encryption off, on a network of your own)
  - variable: rabbitmq_cookie
    that: __rabbitmq_adopted or not (__rabbitmq_info.running and __rabbitmq_info.cookie_differs)
    found: "'a value other than the cookie of the RabbitMQ that runs on ' ~ inventory_hostname"
    allowed: >-
      the cookie that all nodes have. To change it, stop all nodes (systemctl stop rabbitmq-server) and run this again
  - variable: rabbitmq_users
    that: rabbitmq_users | map(attribute='name') | unique | length == rabbitmq_users | length
    found: rabbitmq_users | map(attribute='name')
    allowed: users with different names
  - variable: rabbitmq_users
    that: rabbitmq_users | rejectattr('name', 'match', '^[A-Za-z0-9_.-]+$') | length == 0
    found: rabbitmq_users | map(attribute='name')
    allowed: names of letters, digits, _ . and -
  - variable: rabbitmq_applications
    that: >-
      (__rabbitmq_application_names + rabbitmq_applications | map(attribute='queues') | flatten)
      | reject('match', '^[A-Za-z0-9_.-]+$') | length == 0
    found: __rabbitmq_application_names + rabbitmq_applications | map(attribute='queues') | flatten
    allowed: applications and queues with names of letters, digits, _ . and -
  - variable: rabbitmq_cookie
    that: rabbitmq_cookie is match('^[!-~]+$')
    allowed: letters, digits and punctuation of ASCII
  - variable: rabbitmq_plugins
    that: rabbitmq_plugins | reject('match', '^[a-z][a-z0-9_]*$') | length == 0
    found: rabbitmq_plugins | reject('match', '^[a-z][a-z0-9_]*$')
    allowed: names of plugins, as rabbitmq-plugins list shows them
  - variable: rabbitmq_tls_name
    that: rabbitmq_tls_name is match('^[A-Za-z0-9.-]*$')
    allowed: the name of a host, or nothing
  - variable: rabbitmq_disk_free_limit
    that: rabbitmq_disk_free_limit is match('^[0-9]+([kKMGT]i?B)?$')
    allowed: a number and kB, MB, GB or TB
  - variable: rabbitmq_users
    that: "'guest' not in rabbitmq_users | map(attribute='name')"
    found: rabbitmq_users | map(attribute='name')
    allowed: any name but guest, which is RabbitMQ's default user
  - variable: rabbitmq_users
    that: site_rabbitmq_users | map(attribute='password', default='') | reject | length == 0
    found: site_rabbitmq_users | map(attribute='name') | zip(site_rabbitmq_users | map(attribute='password', default=''))
      | rejectattr(1) | map('first')
    allowed: a password for each user who has none by a variable of its own (rabbitmq_administrator_password, say)
  - variable: rabbitmq_administrator_password
    that: site_rabbitmq_users | selectattr('purpose', 'defined') | selectattr('purpose', 'equalto', 'administrator') | length > 0
    allowed: a password for the user who may do everything
  - variable: rabbitmq_users
    that: rabbitmq_users | selectattr('application', 'defined') | map(attribute='application')
      | reject('in', __rabbitmq_application_names) | length == 0
    found: rabbitmq_users | selectattr('application', 'defined') | map(attribute='application')
      | reject('in', __rabbitmq_application_names)
    allowed: users of applications that rabbitmq_applications names
  - variable: rabbitmq_settings
    that: rabbitmq_settings | select('match', __rabbitmq_owned_settings) | length == 0
    found: rabbitmq_settings | select('match', __rabbitmq_owned_settings)
    allowed: settings that have no variable of their own
  - variable: rabbitmq_settings
    that: >-
      rabbitmq_settings | reject('match', '^[A-Za-z0-9_.\\\\-]+$') | length == 0 and rabbitmq_settings.values() | map('string')
      | reject('match', __rabbitmq_is_value) | length == 0
    found: rabbitmq_settings | list
    allowed: >-
      names of letters, digits, _ . and -, and values that are not empty, have neither # nor $( nor a character beyond Latin-1 in
      them, nor a quote before or a blank around them; rabbitmq.conf has no way to write such ones
  - variable: rabbitmq_upgrade
    that: __rabbitmq_refused_series | length == 0
    found: "__rabbitmq_refused_series | join(', ') ~ ' in the cluster, and ' ~ __rabbitmq_own_series ~ ' for ' ~ inventory_hostname"
    allowed: >-
      one series, or the one after it: {{ __rabbitmq_all_series | join(', ') }}. Keep to Debian's release of the
      other nodes, or set up a second cluster and move to it
