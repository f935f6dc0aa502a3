#!/bin/sh
# Runs a command with prometheus, promtool and, on Debian, cron in PATH. Unpacks the Debian packages
# instead of installing them, because installation would start their services.
set -e
tools=$(cd "$(dirname "$0")/../../.." && pwd)/.tools

# unpack PACKAGE PROGRAM adds the directory of a package's program to PATH.
unpack() {
  PATH=$tools/$1/${2%/*}:$PATH
  if [ -x "$tools/$1/$2" ]; then return; fi
  mkdir -p "$tools/$1"
  (
    cd "$tools/$1"
    if ! apt-get download -qq "$1" 2>/dev/null; then
      apt-get update -qq
      apt-get download -qq "$1"
    fi
    dpkg -x "$1"_*.deb .
    rm "$1"_*.deb
  )
}

if ! command -v prometheus >/dev/null || ! command -v promtool >/dev/null; then
  if ! command -v apt-get >/dev/null; then
    echo "prometheus and promtool not found in PATH; install them from https://prometheus.io/download" >&2
    exit 1
  fi
  unpack prometheus usr/bin/promtool
fi
if command -v apt-get >/dev/null; then unpack cron usr/sbin/cron; fi
exec "$@"
