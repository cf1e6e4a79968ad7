---
.job:
  # The lab's hosts are containers with systemd, so the runner must be a Debian machine (executor: shell) that runs jobs as root.
  tags: [debian-root]
  timeout: 90 minutes
  variables:
    # Some tests check out released commits.
    GIT_DEPTH: "0"
