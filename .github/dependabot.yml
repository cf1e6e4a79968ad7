---
version: 2
updates:
  - package-ecosystem: github-actions
    directory: /
    schedule: {interval: monthly}
    groups:
      actions: {patterns: ["*"]}

  - package-ecosystem: pip
    # Not examples/pretalx, whose pins a deploy generates.
    directories: [/, /scripts/bench, /runtime, /roles/celery_monitor/files/environment, /examples/library, /examples/orders, /examples/web]
    schedule: {interval: monthly}
    # The runtime package's ranges stay wide, because applications pin their own versions.
    versioning-strategy: increase-if-necessary
    # Several files pin the same packages, so they must change in one pull request.
    groups:
      python: {patterns: ["*"]}
    ignore:
      # The collection patches Ansible, so each new minor version needs a review.
      - dependency-name: ansible-core
        update-types: ["version-update:semver-major", "version-update:semver-minor"]
      - dependency-name: ansible
        update-types: ["version-update:semver-major"]
      # The runtime package patches these, and names a file of constraints after Celery's version.
      - dependency-name: celery
      - dependency-name: kombu
      # requirements.txt gives the reason for each of its two pins. Update the hosts' pin in runtime/constraints.txt by hand.
      - dependency-name: cryptography
