---
name: test
on: # yamllint disable-line rule:truthy
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
# A new push cancels the superseded run of its branch or pull request.
concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true
jobs:
  test:
    uses: ./.github/workflows/job.yml
    with:
      command: .ci/run test
  features:
    uses: ./.github/workflows/job.yml
    with:
      command: .ci/run test-features
  cluster:
    uses: ./.github/workflows/job.yml
    with:
      command: .ci/run test-cluster
  ansible-versions:
    uses: ./.github/workflows/job.yml
    with:
      command: >-
        make packages &&
        TEST_STRICT=yes .venv/bin/pytest -m slow tests/integration/test_ansible_internals.py
  lab:
    if: vars.EXTENDED_TESTS == 'true'
    uses: ./.github/workflows/job.yml
    with:
      command: make test-lab
  ubuntu:
    if: vars.UBUNTU_TESTS == 'true'
    strategy:
      fail-fast: false
      matrix:
        release: [noble, resolute]
    uses: ./.github/workflows/job.yml
    with:
      command: make deploy status LAB_RELEASE=${{ matrix.release }}
