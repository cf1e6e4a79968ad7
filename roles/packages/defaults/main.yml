---
# Whether packages come from this machine, where `celery-stack vendor` has gathered them: for hosts that reach no mirror.
packages_vendor: false
# Where packages come from instead of the hosts' own sources: lines of sources.list(5).
packages_sources: []
# Proxy through which apt reaches them (http://proxy.example.org:3128), unless the host's own configuration names one.
packages_proxy: ""
# Whether to enable daily security updates. Brokers are always excluded; false does not disable the host's own schedule.
packages_unattended_upgrades: false
