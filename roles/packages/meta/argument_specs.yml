---
argument_specs:
  main:
    short_description: Configures the source of Debian packages
    description:
      - Selects the source of the Debian packages that this project installs. The host's own APT sources are not changed.
    options:
      packages_vendor:
        description: >-
          Whether to copy Debian packages from the controller, for hosts that cannot reach a mirror. Run C(celery-stack vendor) first to
          download the packages.
        type: bool
        default: false
      packages_sources:
        description: >-
          APT sources to use instead of the host's own, as lines in sources.list(5) format. With C(packages_vendor), the controller
          downloads from these sources.
        type: list
        elements: str
        default: []
      packages_proxy:
        description: >-
          URL of an HTTP proxy for APT, such as C(http://proxy.example.org:3128). The URL can include credentials. A proxy in the host's
          own APT configuration takes precedence.
        type: str
        default: ""
      packages_unattended_upgrades:
        description: >-
          Whether to enable daily security updates. Turning it off does not disable the host's own schedule. Brokers are always
          excluded, because their nodes must restart one at a time.
        type: bool
        default: false
