---
# Runs one command in a Debian container that can start a lab.
name: job
on: # yamllint disable-line rule:truthy
  workflow_call:
    inputs:
      command: {type: string, required: true}
      minutes: {type: number, default: 90}
permissions: {contents: read}
jobs:
  run:
    runs-on: ubuntu-24.04
    container:
      image: python:3.15-slim-trixie
      # The lab's hosts are containers with systemd, started by Podman as root. --init reaps the servers that tests kill.
      options: --privileged --init
      # Podman cannot store images on the container's own overlay file system.
      volumes: [/var/lib/containers]
    timeout-minutes: ${{ inputs.minutes }}
    env:
      LANG: C.UTF-8
    steps:
      - run: apt-get update && apt-get install --yes git make
      - uses: actions/checkout@v5
        with:
          # Some tests check out released commits.
          fetch-depth: 0
          persist-credentials: false
      - run: .ci/prepare-container
      - run: ${{ inputs.command }}
