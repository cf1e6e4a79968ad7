---
galaxy_info:
  role_name: firewall
  author: Celery Platform
  description: Drops what no service has declared, with nftables.
  license: MIT
  min_ansible_version: "2.19"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [celery_platform.stack.site]
