---
galaxy_info:
  role_name: log_forwarder
  author: Celery Platform
  description: Forwards what services write to the journal to a log collector.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
