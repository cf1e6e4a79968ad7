---
galaxy_info:
  role_name: exporters
  author: Celery Platform
  description: Gives Prometheus the metrics of hosts, Redis, Sentinel, Celery and certificates.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
