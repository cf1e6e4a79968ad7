---
site_name: Celery Platform
site_dir: .lab/site
strict: true
use_directory_urls: false
hooks: [docs/mkdocs_hooks.py]
theme:
  name: readthedocs
  # It would be loaded from a CDN.
  highlightjs: false
  navigation_depth: 3
extra_css: [docs/site.css]
markdown_extensions:
  - toc: {permalink: true}
validation:
  absolute_links: warn
  anchors: warn
  unrecognized_links: warn

# Paths are relative to the repository, and may be glob patterns (docs/mkdocs_hooks.py).
nav:
  - Overview: README.md
  - Documentation index: docs/README.md
  - Tutorial:
      - docs/tutorial.md
  - How-to guides:
      - docs/installation.md
      - docs/application.md
      - docs/init.md
      - docs/packaged-applications.md
      - docs/local-testing.md
      - docs/migration.md
      - docs/existing-hosts.md
      - docs/managed-brokers.md
      - docs/operations.md
      - docs/environments.md
      - docs/ci.md
      - docs/on-call.md
      - docs/direct.md
      - docs/limits.md
      - docs/upgrading.md
      - docs/troubleshooting.md
      - Runbooks: [docs/runbooks/*.md]
  - Reference:
      - docs/settings.md
      - docs/commands.md
      - docs/cli.md
      - docs/metrics.md
      - docs/compatibility.md
      - docs/broker-data.md
      - docs/add-ons.md
      - docs/other-languages.md
      - docs/patches.md
      - docs/pools.md
      - docs/promises.md
      - Roles: [roles/*/README.md]
      - Runtime package: runtime/README.md
      - docs/public-interface.md
      - docs/glossary.md
      - CHANGELOG.md
  - Explanation:
      - docs/delivery.md
      - docs/full-redis.md
      - docs/broker-outages.md
      - docs/repairs.md
      - docs/safe-operations.md
      - docs/switching.md
      - docs/architecture.md
      - SECURITY.md
      - docs/performance.md
      - docs/peers.md
      - docs/sizing.md
  - Development:
      - CONTRIBUTING.md
      - docs/runtime-design.md
      - docs/testing.md
      - docs/rules.md
