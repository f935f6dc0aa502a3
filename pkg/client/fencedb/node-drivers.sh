#!/bin/sh
# Runs a command with Debian's pg and mysql in NODE_PATH. Unpacks the packages, because apt
# cannot install them next to a Node.js from another source.
set -e
drivers=$(cd "$(dirname "$0")/../../.." && pwd)/.tools/node-drivers

download() {
  apt-get download -qq node-pg node-split2 node-xtend node-mysql node-bignumber node-readable-stream \
    node-inherits node-string-decoder node-safe-buffer node-util-deprecate
}

if ! [ -e "$drivers/complete" ]; then
  mkdir -p "$drivers"
  (
    cd "$drivers"
    if ! download 2>/dev/null; then
      apt-get update -qq
      download
    fi
    for package in *.deb; do dpkg -x "$package" .; done
    rm ./*.deb
    touch complete
  )
fi
export NODE_PATH="$drivers/usr/share/nodejs:$drivers/usr/lib/nodejs"
exec "$@"
