---
galaxy_info:
  role_name: host_checks
  author: Celery Platform
  description: Runs the checks of the status on a timer, and notifies a webhook if no monitoring does.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
