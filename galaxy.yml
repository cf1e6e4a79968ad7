---
namespace: celery_platform
name: stack
version: 0.12.0
readme: README.md
authors: [The Celery Platform authors]
description: Run Celery in production on Debian hosts, with Redis or RabbitMQ, sandboxed workers, monitoring and rolling deploys.
license_file: LICENSE
tags: [application, infrastructure, linux, monitoring, celery, redis, rabbitmq]
dependencies:
  ansible.posix: ">=2.1.0"
  community.crypto: ">=3.0.0"
  community.general: ">=11.0.0"
  containers.podman: ">=1.18.0"
# Patterns match the whole path, and * also matches a slash. The allow list `manifest` would need distlib to install from a Git URL.
build_ignore: [
  # Hidden files, including lab state and .venv
  ".*", "*/.*",
  # Tests and development tools
  tests, "*/tests", molecule, extensions, scripts, CONTRIBUTING.md, mypy.ini, pyproject.toml,
  # The entry points of a clone
  Makefile, ansible.cfg, collections, site.yml,
  # Inventories
  "inventor*", production, staging, "hosts*", "*-inventory", "*group_vars", "*host_vars",
  # Vaults and passwords
  "vault*", "*/vault.yml", "*/vault.yaml", "*vault?pass*", "password*", "secret*", "credentials*", "*.env",
  # Keys
  pki, "*.key", "*.pem", "*.p12", "*_rsa", "*_ecdsa", "*_ed25519",
  # Backups, reports and build output
  backups, "*.age", "*.rdb", "*.bak", "*.orig", drills, dist, venv, "*.whl", "*.tar", "*.tar.gz", "*.egg-info",
]
