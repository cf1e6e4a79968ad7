---
galaxy_info:
  role_name: common
  author: Celery Platform
  description: What several roles do, each once. Other roles import its task files.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
