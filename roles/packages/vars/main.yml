---
# Where a host's packages are on this machine: <path>.tar, and the names of their files in <path>.txt. Of what a host says of itself,
# only letters and digits become part of it.
__packages_vendor: "vendor/{{ __packages_system | regex_replace('[^\\w-]', '') }}"
# Environments that share a directory may use the same host names.
__packages_destination: "{{ __site_environment.directory }}/{{ __packages_vendor }}/{{
  __site_environment.name ~ '@' if __site_environment.path is file else '' }}{{ site_machine }}"
# The location before 0.4.0.
__packages_earlier: "{{ inventory_dir }}/{{ __packages_vendor }}/{{ site_machine }}"
__packages_gathered: "{{ __packages_earlier if (__packages_earlier ~ '.tar') is file and (__packages_destination ~ '.tar') is not file
  else __packages_destination }}"
__packages_status: "{{ __packages_cache }}/status/{{ inventory_hostname }}-{{ (__site_environment.path | hash('sha1'))[:8] }}"
__packages_system: "{{ ansible_facts['distribution'] | lower }}{{ ansible_facts['distribution_major_version'] }}-{{
  ansible_facts['architecture'] }}"
__packages_wanted: "{{ __common_probe.host.missing_packages | default([]) }}"
# What a machine lacks, by all names that it has in the inventory.
__packages_missing: "{{ site_machine_names | map('extract', hostvars)
  | map(attribute='__common_probe.host.missing_packages', default=[]) | flatten | unique | sort }}"
__packages_lacking: "{{ __packages_missing | reject('in', __packages_there) }}"
__packages_there: "{{ (lookup('ansible.builtin.file', __packages_gathered ~ '.txt') if (__packages_gathered ~ '.txt') is file else '')
  .split() | map('regex_replace', '_.*', '') }}"
# Name prefixes of the packages and units of this machine's brokers. RabbitMQ runs on Erlang.
__packages_brokers: "{{ ([__packages_redis] if site_machine in groups.redis | default([]) + groups.redis_sentinel | default([]) else [])
  + ([__packages_rabbitmq] if site_machine in groups.rabbitmq | default([]) else []) }}"
__packages_redis: {packages: [redis, valkey], units: [redis-server, redis-sentinel, valkey-server, valkey-sentinel]}
__packages_rabbitmq: {packages: [rabbitmq, erlang], units: [rabbitmq-server, epmd]}
# "zz" is read last, so that no other file resets the exclusions.
__packages_upgrade_files:
  - {path: /etc/apt/apt.conf.d/60celery-platform, template: unattended-upgrades.conf.j2, when: "{{ packages_unattended_upgrades | bool }}"}
  - {path: /etc/apt/apt.conf.d/zz-celery-platform, template: apt-brokers.conf.j2, when: "{{ __packages_brokers | length > 0 }}"}
  - {path: /etc/needrestart/conf.d/zz-celery-platform.conf, template: needrestart.conf.j2, when: "{{ __packages_brokers | length > 0 }}"}
__packages_stale_files: "{{ __packages_upgrade_files | rejectattr('when') | map(attribute='path') | select('in', __common_probe.host.paths)
  | map('community.general.dict_kv', 'path') | map('combine', {'state': 'absent'}) }}"
# On the host: the sources, their lists, and the repository that comes from this machine.
__packages_sources_file: /etc/apt/celery-platform/sources.list
__packages_lists: /var/lib/apt/celery-platform
__packages_repository: /var/cache/celery-platform
__packages_lines: "{{ ['deb [trusted=yes] file:' ~ __packages_repository ~ ' ./'] if packages_vendor else packages_sources }}"
# On this machine: apt's lists and files, which the hosts have in common.
__packages_cache: "{{ celery_app_build_directory }}/apt"
