---
galaxy_info:
  role_name: celery_producer
  author: Celery Platform
  description: Lets services of a host send an application's tasks, without a change of its code.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
