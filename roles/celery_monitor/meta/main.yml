---
galaxy_info:
  role_name: celery_monitor
  author: Celery Platform
  description: Installs what Flower and the exporter for Prometheus share.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
