---
galaxy_info:
  role_name: rabbitmq
  author: Celery Platform
  description: Installs and hardens a RabbitMQ cluster as broker of Celery.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
