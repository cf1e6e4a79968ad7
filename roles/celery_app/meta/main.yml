---
galaxy_info:
  role_name: celery_app
  author: Celery Platform
  description: Deploys a Celery application with its user, release, settings and credentials.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
