#!/usr/bin/env bash
# Builds and packs the last commit twice, in two folders, and compares every byte that came out. Arguments go to make
# (PLATFORMS=linux/amd64). With FRESH=1 the second build compiles everything anew instead of taking it from Go's cache.
set -euo pipefail
cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git clone -q . "$work/one"
git clone -q . "$work/some/where/else"
make -s -C "$work/one" dist "$@" >/dev/null
if [ -n "${FRESH:-}" ]; then export GOCACHE=$work/cache; fi
make -s -C "$work/some/where/else" dist "$@" >/dev/null
"$work/one/bin/coordd" version | grep -F "(commit $(git rev-parse HEAD), " || { echo "the binary does not know its commit"; exit 1; }
diff -r "$work/one/dist" "$work/some/where/else/dist" || { echo "the build is not reproducible"; exit 1; }
cat "$work/one/dist/SHA256SUMS"
echo "two builds, one hash"
