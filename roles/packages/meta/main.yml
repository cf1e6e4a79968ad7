---
galaxy_info:
  role_name: packages
  author: Celery Platform
  description: Says where Debian packages come from, if not from where the host's own apt gets them.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
