name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  groups:
    uses: ./.github/workflows/groups.yml
    with:
      groups: '["unit", "lint", "integration", "clients", "race"]'

  # The README's test command needs only Go, and no root. The macOS job has not run yet.
  go:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-24.04, macos-15]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
      - run: make test test-slow
