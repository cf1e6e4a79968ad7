---
galaxy_info:
  role_name: dashboards
  author: Celery Platform
  description: Dashboards of workers, tasks and brokers, for a browser and for Grafana.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
