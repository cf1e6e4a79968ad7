---
# Redis on three hosts and the application on two, as `make deploy ENV=lab` has them, whose Debian gets too old.
ansible:
  env:
    # The tests replace these hosts with Debian 13 hosts.
    LAB_RELEASE: bookworm
scenario:
  test_sequence: [destroy, create, converge, verify, destroy]
