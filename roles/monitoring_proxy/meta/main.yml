---
galaxy_info:
  role_name: monitoring_proxy
  author: Celery Platform
  description: Lets people reach Flower, Prometheus and Alertmanager, over TLS and with a password.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
