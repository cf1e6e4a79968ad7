---
probes:
  - name: host
    module: probe_host
    arguments:
      binds: "{{ [rabbitmq_bind] | flatten }}"
      disks: [{path: "{{ __rabbitmq.data }}", needed_mb: "{{ __rabbitmq_disk_needed_mb }}", service: "{{ __rabbitmq.service }}"}]
      names: "{{ __rabbitmq.resolved_names + __rabbitmq.unresolved_addresses }}"
      packages: "{{ [__rabbitmq.package] + __site.backup_packages }}"
      groups: "{{ [pki_group] if rabbitmq_tls else [] }}"
  - name: rabbitmq
    module: rabbitmq_info
    arguments:
      node: "{{ __rabbitmq.node }}"
      package: "{{ __rabbitmq.package }}"
      cookie: "{{ rabbitmq_cookie | default('') }}"
      cookie_file: "{{ __rabbitmq.cookie_file }}"
  - name: rabbitmq_check
    module: rabbitmq_check
    arguments:
      node: "{{ __rabbitmq.node }}"
      nodes: "{{ __rabbitmq.nodes }}"
      settings: "{{ __rabbitmq_settings_text }}"
      plugins: "{{ rabbitmq_plugins }}"
      pending_files: "{{ __rabbitmq.pending_files }}"
warnings:
  - that: not __rabbitmq.checked.unused | default([])
    text: >-
      {{ inventory_hostname }} has unused data directories of other RabbitMQ nodes: {{ __rabbitmq.checked.unused | join(', ') }}
  - that: inventory_hostname != __rabbitmq.present | first or __rabbitmq.nodes | length is odd
    text: >-
      A RabbitMQ cluster of {{ __rabbitmq.nodes | length }} nodes tolerates no more failures than a cluster of {{ __rabbitmq.nodes | length
      - 1 }}, and stops completely if a network partition splits it in half. Use an odd number of nodes.
  - that: __rabbitmq.users_without_access | length == 0
    text: >-
      These rabbitmq_users cannot use any vhost: {{ __rabbitmq.users_without_access | join(', ') }}. Set their vhost, configure_priv,
      write_priv and read_priv. A user without these keys gets permissions only in the vhosts of rabbitmq_applications.
  - that: inventory_hostname != __rabbitmq.present | first or __rabbitmq.differing_lists | length == 0
    text: >-
      The RabbitMQ nodes have different values of {{ __rabbitmq.differing_lists | join(', ') }}. The cluster gets the entries of all nodes,
      and of a repeated entry, the version on the first node by name. Set these variables in group_vars.
rules:
  - variable: group rabbitmq
    that: __rabbitmq.nodes | length >= rabbitmq_minimum_nodes
    found: groups['rabbitmq'] | default([])
    file: hosts.yml
    allowed: at least three hosts, so that queues survive the loss of one host. To allow fewer, set rabbitmq_minimum_nodes
  - variable: rabbitmq_host
    that: >-
      rabbitmq_host is match('^[A-Za-z0-9_.-]+$' if __rabbitmq.adopted else '^(?![0-9]+$)[a-z0-9]([a-z0-9-]*[a-z0-9])?$')
      and __rabbitmq.nodes | unique | length == __rabbitmq.nodes | length
    found: __rabbitmq.group_names
    file: hosts.yml
    allowed: a unique short name for each host, made of lower-case letters, digits and -
  - variable: rabbitmq_host
    that: __rabbitmq.wrong_names | length == 0
    problem: >-
      is unusable when resolved on {{ inventory_hostname }}: {{ __rabbitmq.wrong_names | join(', ') }}
    allowed: >-
      names with an IPv4 address that every node can reach (check /etc/hosts). Alternatively, set rabbitmq_address on every host,
      using either only IPv4 or only IPv6 addresses
  - variable: rabbitmq_node_name
    that: rabbitmq_node_name is match('^[A-Za-z0-9_-]+$')
    allowed: a name of letters, digits, _ and -
  - variable: "{{ __rabbitmq.problems.data.variable | default('rabbitmq_host') }}"
    that: __rabbitmq.problems.data is not defined
    problem: cannot be applied on {{ inventory_hostname }}. Preflight found {{ __rabbitmq.problems.data.found }}
    file: hosts.yml
    allowed: "{{ __rabbitmq.problems.data.allowed }}"
  - variable: "{{ __rabbitmq.problems.takeover.variable | default('site_takeover') }}"
    that: __rabbitmq.problems.takeover is not defined
    problem: cannot be applied on {{ inventory_hostname }}. Preflight found {{ __rabbitmq.problems.takeover.found }}
    allowed: "{{ __rabbitmq.problems.takeover.allowed }}"
  - variable: "{{ __rabbitmq.problems.settings.variable | default('rabbitmq_settings') }}"
    that: __rabbitmq.problems.settings is not defined
    problem: cannot be applied on {{ inventory_hostname }}. Preflight found {{ __rabbitmq.problems.settings.found }}
    allowed: "{{ __rabbitmq.problems.settings.allowed }}"
  - variable: group rabbitmq
    that: __rabbitmq.adopted or __rabbitmq.problems.data is defined or __rabbitmq.foreign_nodes | length == 0
    problem: >-
      is incomplete. The cluster on {{ inventory_hostname }} has nodes that Celery Platform did not configure: {{ __rabbitmq.foreign_nodes
      | join(', ') }}
    file: hosts.yml
    allowed: a group that contains all nodes of the cluster. Add their hosts, or remove the nodes with rabbitmqctl forget_cluster_node
  - variable: rabbitmq_port
    that: __rabbitmq.ports | map('int') | select('ge', 1024) | select('le', 65535) | unique | length == __rabbitmq.ports | length
    found: __rabbitmq.ports
    allowed: >-
      distinct ports from 1024 to 65535 for rabbitmq_port, rabbitmq_management_port, rabbitmq_metrics_port and rabbitmq_metrics_tls_port
  - variable: rabbitmq_memory_watermark
    range: [0, 1]
    allowed: a fraction of the host's memory, from 0 to 1
  - variable: rabbitmq_net_ticktime
    range: [1, null]
    allowed: a positive number of seconds
  - variable: rabbitmq_consumer_timeout
    range: [1, null]
    allowed: a positive number of seconds
  - variable: rabbitmq_managed_consumer_timeout
    range: [1, null]
    allowed: a positive number of seconds
  - variable: rabbitmq_dead_letters_expire
    range: [0, null]
    allowed: a number of seconds that is not negative
  - variable: rabbitmq_dead_letters_max
    range: [0, null]
    allowed: a number that is not negative
  - variable: rabbitmq_bind
    that: rabbitmq_bind | length > 0
    allowed: at least one address
  - variable: rabbitmq_bind
    found: rabbitmq_bind | select('search', '[][ ]')
    allowed: addresses of the host. Write IPv6 addresses without brackets
  - variable: rabbitmq_bind
    found: rabbitmq_bind | select('in', __dns.foreign_addresses)
    allowed: >-
      addresses of the interfaces of {{ inventory_hostname }}. {{ __site.address_advice }}
  - variable: rabbitmq_tls
    that: not rabbitmq_tls or 'pki' in group_names
    problem: is true, but {{ inventory_hostname }} has no certificate
    file: hosts.yml
    allowed: true only for hosts in the group pki. Add the host to that group, or set false to disable encryption on a trusted network
  - variable: rabbitmq_cookie
    that: __rabbitmq.adopted or not (__rabbitmq.info.running and __rabbitmq.info.cookie_differs)
    problem: differs from the cookie of the RabbitMQ node that is running on {{ inventory_hostname }}
    allowed: >-
      the cookie that the nodes currently use. To change it, stop all nodes (systemctl stop rabbitmq-server) and run the playbook again
  - variable: rabbitmq_users
    that: rabbitmq_users | map(attribute='name') | unique | length == rabbitmq_users | length
    found: rabbitmq_users | map(attribute='name')
    allowed: a unique name for each user
  - variable: rabbitmq_users
    that: rabbitmq_users | rejectattr('name', 'match', '^[A-Za-z0-9_.-]+$') | length == 0
    found: rabbitmq_users | map(attribute='name')
    allowed: names of letters, digits, _ . and -
  - variable: rabbitmq_applications
    that: >-
      (__rabbitmq.application_names + rabbitmq_applications | map(attribute='queues') | flatten | map('replace', ':', '-'))
      | reject('match', '^[A-Za-z0-9_.-]+$') | length == 0
    found: __rabbitmq.application_names + rabbitmq_applications | map(attribute='queues') | flatten
    allowed: application and queue names of letters, digits, _ . and -. Queue names may also contain colons
  - variable: rabbitmq_cookie
    that: rabbitmq_cookie is match('^[!-~]+$')
    allowed: ASCII letters, digits and punctuation
  - variable: rabbitmq_plugins
    found: rabbitmq_plugins | reject('match', '^[a-z][a-z0-9_]*$')
    allowed: plugin names as shown by rabbitmq-plugins list
  - variable: rabbitmq_tls_name
    that: rabbitmq_tls_name is match('^[A-Za-z0-9.-]*$')
    allowed: a host name, or ""
  - variable: rabbitmq_disk_free_limit
    that: rabbitmq_disk_free_limit | celery_platform.stack.native_size('rabbitmq') is match('^[0-9]+([kKMG]i?B)?$')
    allowed: a size such as 500MB, 512Mi or 2GB
  - variable: rabbitmq_users
    that: "'guest' not in rabbitmq_users | map(attribute='name')"
    found: rabbitmq_users | map(attribute='name')
    allowed: any name except guest, which is RabbitMQ's default user
  - variable: rabbitmq_users
    found: __rabbitmq.users | map(attribute='name') | zip(__rabbitmq.users | map(attribute='password', default=''))
      | rejectattr(1) | map('first')
    allowed: >-
      a password for each listed user. Set it in the user's entry, or in its dedicated variable, such as rabbitmq_administrator_password
  - variable: rabbitmq_administrator_password
    that: __rabbitmq.users | selectattr('purpose', 'defined') | selectattr('purpose', 'equalto', 'administrator') | length > 0
    allowed: a password for the RabbitMQ administrator
  - variable: rabbitmq_users
    found: rabbitmq_users | selectattr('application', 'defined') | map(attribute='application')
      | reject('in', __rabbitmq.application_names)
    allowed: applications that are listed in rabbitmq_applications
  - variable: rabbitmq_users
    found: __rabbitmq.ambiguous_users
    allowed: >-
      tags, vhost and permissions only for users without a purpose or an application. The built-in users keep the permissions of their
      purpose, so add a user with another name
  - variable: rabbitmq_users
    found: __rabbitmq.custom.permissions | map(attribute='vhost') | reject('in', __rabbitmq.custom_vhosts + __rabbitmq.application_names)
    allowed: permissions in the vhost /, or in vhosts that are listed in rabbitmq_vhosts or rabbitmq_applications
  - variable: rabbitmq_users
    found: __rabbitmq.repeated_definitions.permissions
    allowed: one set of permissions for each user and vhost
  - variable: rabbitmq_vhosts
    found: __rabbitmq.custom_vhosts | reject('match', '^[A-Za-z0-9_/][A-Za-z0-9_./-]*$')
    allowed: names of letters, digits, _ . / and -, which do not start with . or -
  - variable: rabbitmq_policies
    found: __rabbitmq.custom.policies | map(attribute='vhost') | reject('in', __rabbitmq.custom_vhosts)
    allowed: >-
      policies in the vhost /, or in vhosts that are listed in rabbitmq_vhosts. In an application's vhost, a policy would displace the one
      that keeps failed tasks
  - variable: rabbitmq_policies
    found: __rabbitmq.custom.policies | rejectattr('definition') | map(attribute='name')
    allowed: a definition with at least one key for each policy
  - variable: rabbitmq_policies
    found: >-
      __rabbitmq.repeated_definitions.policies
      + __rabbitmq.custom.policies | map(attribute='name') | reject('match', '^(?!celery-platform)[A-Za-z0-9_][A-Za-z0-9_.-]*$')
    allowed: names of letters, digits, _ . and -, which are unique in their vhost and do not start with celery-platform
  - variable: rabbitmq_settings
    found: __rabbitmq.reserved_settings | list
    allowed: >-
      settings that the role does not manage. {{ __rabbitmq.reserved_settings.items() | map('join', ': ') | join('. ') }}
  - variable: rabbitmq_settings
    that: >-
      rabbitmq_settings | reject('match', '^[A-Za-z0-9_.\\\\-]+$') | length == 0 and rabbitmq_settings.values() | map('string')
      | reject('match', __rabbitmq_is_value) | length == 0
    found: rabbitmq_settings | list
    allowed: >-
      names of letters, digits, _ . and -, with values that rabbitmq.conf can represent. A value must not be empty, contain #, $( or
      characters outside Latin-1, start with a quote, or start or end with a space
  - variable: rabbitmq_upgrade
    that: __rabbitmq.refused_series | length == 0
    problem: >-
      cannot combine RabbitMQ {{ __rabbitmq.own_series }} on {{ inventory_hostname }} with {{ __rabbitmq.refused_series | join(', ') }} in
      the cluster
    allowed: >-
      nodes of the same release series, or of consecutive series in this list: {{ __rabbitmq.all_series | join(', ') }}. Use the same Debian
      release as the other nodes, or set up a second cluster and migrate to it
