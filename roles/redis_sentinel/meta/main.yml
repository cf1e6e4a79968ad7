---
galaxy_info:
  role_name: redis_sentinel
  author: Celery Platform
  description: Watches replicated Redis with Sentinels, which name another master when one is lost.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
