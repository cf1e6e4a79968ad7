---
# Attaches the packages to a GitHub release. Nothing is published to a package index.
name: release
on: # yamllint disable-line rule:truthy
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
permissions: {contents: read}
jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions: {contents: write}
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - id: build
        run: make dist ARGS="--tag $GITHUB_REF_NAME --repository $GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
      - run: gh release create "$GITHUB_REF_NAME" dist/* --verify-tag --title "$GITHUB_REF_NAME" --notes-file dist/RELEASE_NOTES.md
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
