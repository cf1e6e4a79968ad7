---
galaxy_info:
  role_name: image
  author: Celery Platform
  description: Builds the image of an application on the controller.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
