# Publishes the release of a tag. CONTRIBUTING.md describes the procedure.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

env:
  TAG: ${{ github.ref_name }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false # a release must not depend on what another run stored
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends python3-build python3-setuptools python3-wheel maven
      - run: make release VERSION="$TAG" REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist
          if-no-files-found: error

  test:
    needs: build
    uses: ./.github/workflows/test.yml

  nightly:
    needs: build
    uses: ./.github/workflows/nightly.yml

  registry:
    needs: [test, nightly]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          check-latest: true
          cache: false
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - run: sudo apt-get update && sudo apt-get install -y --no-install-recommends buildah
      # Buildah and Helm both read Docker's credentials.
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: make push-image push-chart VERSION="$TAG" REGISTRY="ghcr.io/${GITHUB_REPOSITORY_OWNER,,}"

  github:
    needs: registry
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - run: >-
          gh release create "$TAG" dist/* --verify-tag --title "coordd ${TAG#v}" --prerelease="$PRERELEASE"
          --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$TAG/CHANGELOG.md)."
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}

  # PyPI and npm must first list this workflow as a trusted publisher, so both jobs are opt-in.
  pypi:
    if: vars.PUBLISH_PYPI == 'true'
    needs: github
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - run: mkdir python && cp dist/*.whl dist/coordd-[0-9]*.tar.gz python/
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: python

  npm:
    if: vars.PUBLISH_NPM == 'true'
    needs: github
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - uses: actions/setup-node@v5
        with:
          node-version: 26
          registry-url: https://registry.npmjs.org
      - run: npm publish ./dist/coordd-js-*.tgz --tag "$DIST_TAG"
        env:
          DIST_TAG: ${{ contains(github.ref_name, '-') && 'next' || 'latest' }}
