---
galaxy_info:
  role_name: prometheus
  author: Celery Platform
  description: Collects the metrics of a site and judges them by alert rules.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
