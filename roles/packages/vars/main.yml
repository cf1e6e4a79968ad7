---
__packages_gathered: "{{ __packages.earlier if (__packages.earlier ~ '.tar') is file and (__packages.destination ~ '.tar') is not file
  else __packages.destination }}"
__packages_lacking: "{{ __packages.missing | reject('in', __packages_there) }}"
__packages_there: "{{ (lookup('ansible.builtin.file', __packages_gathered ~ '.txt') if (__packages_gathered ~ '.txt') is file else '')
  .split() | map('regex_replace', '_.*', '') }}"
# "zz" is read last, so that no other file resets the exclusions.
__packages_upgrade_files:
  - {path: /etc/apt/apt.conf.d/60celery-platform, template: unattended-upgrades.conf.j2, when: "{{ packages_unattended_upgrades | bool }}"}
  - {path: /etc/apt/apt.conf.d/zz-celery-platform, template: apt-brokers.conf.j2, when: "{{ __packages.brokers | length > 0 }}"}
  - {path: /etc/needrestart/conf.d/zz-celery-platform.conf, template: needrestart.conf.j2, when: "{{ __packages.rolling_units != [] }}"}
__packages_stale_files: "{{ __packages_upgrade_files | rejectattr('when') | map(attribute='path') | select('in', __probe.paths)
  | map('community.general.dict_kv', 'path') | map('combine', {'state': 'absent'}) }}"
# On the host: the sources, their lists, and the repository that comes from this machine.
__packages_sources_file: /etc/apt/celery-platform/sources.list
__packages_lists: /var/lib/apt/celery-platform
