---
name: nightly
on: # yamllint disable-line rule:truthy
  schedule:
    - cron: 17 2 * * *
  workflow_dispatch:
permissions: {contents: read}
jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.parts.outputs.parts }}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: parts
        # Naming the shell turns on pipefail.
        shell: bash
        run: |
          parts=$(make --silent parts | jq --raw-input --null-input --compact-output '[inputs]')
          echo "parts=$parts" >> "$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: list
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    uses: ./.github/workflows/job.yml
    with:
      command: make test-${{ matrix.part }}
