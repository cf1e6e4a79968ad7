---
name: nightly
on: # yamllint disable-line rule:truthy
  schedule:
    - cron: 17 2 * * *
  workflow_dispatch:
permissions: {contents: read}
jobs:
  list:
    # A user's clone inherits this schedule.
    if: vars.EXTENDED_TESTS == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      suites: ${{ steps.suites.outputs.suites }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: suites
        # Naming the shell turns on pipefail.
        shell: bash
        run: |
          suites=$(make --silent suites | jq --raw-input --null-input --compact-output '[inputs]')
          echo "suites=$suites" >> "$GITHUB_OUTPUT"

  suite:
    name: ${{ matrix.suite }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        suite: ${{ fromJSON(needs.list.outputs.suites) }}
    uses: ./.github/workflows/job.yml
    with:
      command: make test-${{ matrix.suite }}
      minutes: 360

  drills:
    needs: list
    uses: ./.github/workflows/job.yml
    with:
      command: make drills
      minutes: 360
