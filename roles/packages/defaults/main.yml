---
# `make docs` generates the comments from meta/argument_specs.yml. Edit only the values here.

# Whether to copy Debian packages from the controller, for hosts that cannot reach a mirror. Run `celery-stack vendor` first to download the
# packages.
packages_vendor: false
# APT sources to use instead of the host's own, as lines in sources.list(5) format. With `packages_vendor`, the controller downloads from
# these sources.
packages_sources: []
# URL of an HTTP proxy for APT, such as `http://proxy.example.org:3128`. The URL can include credentials. A proxy in the host's own APT
# configuration takes precedence.
packages_proxy: ""
# Whether to enable daily security updates. Turning it off does not disable the host's own schedule. Brokers are always excluded, because
# their nodes must restart one at a time.
packages_unattended_upgrades: false
