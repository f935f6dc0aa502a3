name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  # The default tier reports first, and shows that it needs only Go.
  go:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
      - run: make test

  # .ci/run installs Debian packages, and builds earlier releases from the history.
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: golang:1.26-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global safe.directory '*'
      - run: .ci/run

  packaging:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: golang:1.26-bookworm
      options: --init --privileged # the tests start systemd in their own namespaces
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global safe.directory '*'
      - run: apt-get update && apt-get install -y --no-install-recommends iproute2 lintian openssl procps rpm systemd
      - run: make test-dist PLATFORMS=linux/amd64
      - run: make test-systemd test-packages
      - run: make test-helm
