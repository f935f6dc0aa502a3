# Runs the chart on a real Kubernetes cluster. This workflow has not run yet, so a release does not
# require it.
name: Kind

on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  kind:
    name: ${{ matrix.kubernetes }}
    strategy:
      fail-fast: false
      matrix:
        # Each release of kind selects its own node image: Kubernetes 1.27 for v0.20.0.
        include:
          - {kubernetes: oldest, kind: v0.20.0}
          - {kubernetes: newest, kind: v0.33.0}
    runs-on: ubuntu-24.04
    timeout-minutes: 90 # each of the two namespace deletions can take 11 minutes
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the script builds the previous release
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: go install "sigs.k8s.io/kind@$KIND_VERSION"
        env:
          KIND_VERSION: ${{ matrix.kind }}
      - run: make kind
      - name: Keep the cluster's logs
        if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: kind-logs-${{ matrix.kubernetes }}
          path: bin/kind-logs
