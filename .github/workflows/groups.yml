# Runs groups of .ci/run in parallel. The other workflows call this one.
name: Groups

on:
  workflow_call:
    inputs:
      groups:
        description: The groups, as a JSON array
        type: string
        required: true

permissions:
  contents: read

jobs:
  group:
    name: ${{ matrix.group }}
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(inputs.groups) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    # .ci/run installs Debian packages. The suites create namespaces, cgroups and loop devices.
    container:
      image: golang:1.27-bookworm
      options: --init --privileged --cgroupns=host
      volumes:
        - /dev:/dev
        - /var/lib/docker
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the suites build earlier releases
          persist-credentials: false
      - run: git config --global safe.directory '*'
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      # The runner's engine would publish the cluster's ports outside this container.
      - name: Start a Docker engine
        if: matrix.group == 'deploy'
        run: |
          apt-get update
          apt-get install -y --no-install-recommends docker.io docker-compose iptables
          export DOCKER_HOST=unix:///run/inner-docker.sock
          echo "DOCKER_HOST=$DOCKER_HOST" >>"$GITHUB_ENV"
          dockerd --host "$DOCKER_HOST" >/var/log/dockerd.log 2>&1 &
          timeout 60 sh -c 'until docker version; do sleep 1; done'
      - name: Install micromamba
        if: matrix.group == 'versions' || matrix.group == 'java'
        uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-version: 2.9.0-0
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: .ci/run --no-skips "$GROUP"
        env:
          GROUP: ${{ matrix.group }}
      - name: Keep the failing inputs of fuzz targets
        if: failure() && matrix.group == 'explore'
        uses: actions/upload-artifact@v4
        with:
          name: fuzz-inputs
          path: "**/testdata/fuzz"
