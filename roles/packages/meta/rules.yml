---
probes:
  - name: host
    module: probe_host
    arguments:
      # What Ansible's module for apt needs.
      packages: "{{ ['python3-apt'] + (['unattended-upgrades'] if packages_unattended_upgrades else []) }}"
      paths: "{{ __packages_upgrade_files | map(attribute='path') }}"
rules:
  - variable: packages_vendor
    that: not packages_vendor or __packages_lacking | length == 0
    found: "'no ' ~ __packages_lacking | join(', ') ~ ' for ' ~ inventory_hostname"
    file: "none, `make vendor` writes {{ __packages_gathered | relpath }}.tar"
    allowed: >-
      hosts whose packages `make vendor ENV={{ inventory_dir | basename }}` has gathered. It has to run again when hosts are new, have
      other roles or another release of Debian
  - variable: packages_sources
    that: packages_sources | reject('match', '^deb (\[[^]"]+\] )?[a-z0-9+]+:\S+ \S+') | length == 0
    found: packages_sources | reject('match', '^deb (\[[^]"]+\] )?[a-z0-9+]+:\S+ \S+') | map('regex_replace', '://[^/@]*@', '://')
    allowed: lines of sources.list(5), such as `deb https://mirror.example.org/debian trixie main`
  - variable: packages_proxy
    that: packages_proxy is match('^((http|https|socks5h)://[^\s"]+)?$')
    found: "'another form'"
    allowed: an address such as http://proxy.example.org:3128, or "" for none
