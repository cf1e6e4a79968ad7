---
argument_specs:
  main:
    short_description: Where Debian packages come from
    description:
      - For what this project installs, and for nothing else. The host's own sources stay as they are.
    options:
      packages_vendor:
        description: Whether packages come from this machine, where C(make vendor) has gathered them, for hosts that reach no mirror.
        type: bool
        default: false
      packages_sources:
        description: >-
          Where packages come from instead of the hosts' own sources, as lines of sources.list(5). With C(packages_vendor), where
          they are gathered from.
        type: list
        elements: str
        default: []
      packages_proxy:
        description: >-
          Proxy through which apt reaches them (C(http://proxy.example.org:3128)), unless the host's own configuration names one.
          May have a login.
        type: str
        default: ""
      packages_unattended_upgrades:
        description: >-
          Whether to enable daily security updates. Turning it off does not disable the host's own schedule. Brokers are always
          excluded, because their nodes must restart one at a time.
        type: bool
        default: false
