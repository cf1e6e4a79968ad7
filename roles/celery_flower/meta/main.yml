---
galaxy_info:
  role_name: celery_flower
  author: Celery Platform
  description: Runs Flower as a sandboxed systemd service.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
