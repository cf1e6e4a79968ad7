---
namespace: celery_platform
name: stack
version: 0.4.0
readme: README.md
authors: [Celery Platform]
description: Run Celery in production on Debian hosts, with Redis or RabbitMQ, sandboxed workers, monitoring and rolling deploys.
license_file: LICENSE
tags: [application, infrastructure, linux, monitoring, celery, redis, rabbitmq]
dependencies:
  ansible.posix: ">=2.1.0"
  community.crypto: ">=3.0.0"
  community.general: ">=11.0.0"
  containers.podman: ">=1.18.0"
build_ignore:
  # A checkout may hold inventories, backups and password files under any name, and build_ignore has no allow list. These patterns
  # exclude each top-level name that does not begin like containers, docs, examples, meta, playbooks, plugins, requirements, roles,
  # runtime, CHANGELOG, LICENSE, README or SECURITY.
  - "[!CLRScdempr]*"
  - "C[!H]*"
  - "L[!I]*"
  - "R[!E]*"
  - "S[!E]*"
  - "c[!o]*"
  - "co[!n]*"
  - "con[!t]*"
  - "d[!o]*"
  - "doc[!s]*"
  - "e[!x]*"
  - "ex[!a]*"
  - "m[!e]*"
  - "me[!t]*"
  - "p[!l]*"
  - "r[!eou]*"
  - "re[!q]*"
  - "ro[!l]*"
  - "run[!t]*"
  - requirements-*
  # At any depth.
  - "*/.*"
  - "*/tests"
  - "*/group_vars"
  - "*/host_vars"
  - "*/vault.yml"
  - "*.key"
  - "*.pem"
  - "*.egg-info"
  - docs/*.py
