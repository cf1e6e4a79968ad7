---
galaxy_info:
  role_name: redis
  author: Celery Platform
  description: Installs and hardens Redis as broker and result backend of Celery.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
