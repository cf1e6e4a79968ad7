---
galaxy_info:
  role_name: pki
  author: Celery Platform
  description: Gives hosts certificates of a private CA, or checks the ones that the site put there.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
