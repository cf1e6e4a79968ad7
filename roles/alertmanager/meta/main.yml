---
galaxy_info:
  role_name: alertmanager
  author: Celery Platform
  description: Tells people of alerts, grouped, and not of what follows from another.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
