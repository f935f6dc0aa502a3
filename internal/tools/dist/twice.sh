#!/usr/bin/env bash
# Builds and packages the last commit twice, in different directories, time zones and umasks, and
# compares the outputs. Arguments are passed to make (PLATFORMS=linux/amd64). With FRESH=1 the
# second build bypasses Go's cache.
set -euo pipefail
cd "$(dirname "$0")/../../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
git clone -q . "$work/one"
make -s -C "$work/one" dist "$@" >/dev/null
umask 077
export TZ=Asia/Tokyo
git clone -q . "$work/some/where/else"
if [ -n "${FRESH:-}" ]; then export GOCACHE=$work/cache; fi
make -s -C "$work/some/where/else" dist "$@" >/dev/null
"$work/one/bin/coordd" version | grep -F "(commit $(git rev-parse HEAD), " || { echo "the binary does not report its commit"; exit 1; }
diff -r "$work/one/dist" "$work/some/where/else/dist" || { echo "the build is not reproducible"; exit 1; }
(cd "$work/one/dist" && shasum -a 256 --check --quiet SHA256SUMS)
count() { grep -c -e "$1" "$work/one/dist/SHA256SUMS" || true; }
for format in deb rpm; do
  [ "$(count "\.$format$")" = "$(count '-linux-.*\.tar\.gz$')" ] || { echo "SHA256SUMS lacks a .$format for a Linux platform"; exit 1; }
done
if command -v mvn >/dev/null; then
  [ "$(count '\.jar$')" = 6 ] || { echo "SHA256SUMS lacks a JAR, its sources or its Javadoc"; exit 1; }
fi
cat "$work/one/dist/SHA256SUMS"
echo "the builds are identical"
