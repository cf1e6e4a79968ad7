---
galaxy_info:
  role_name: compose
  author: Celery Platform
  description: Writes a Compose project that runs the application and its broker in containers on this machine.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
