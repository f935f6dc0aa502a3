#!/usr/bin/env bash
# usage: disk.sh LABEL COMMAND...
#
# Runs a command in private mount and PID namespaces with its own temporary directory, so that no
# mount, loop device, process or file remains after any exit. Evidence saved by a failing test is
# kept, and its path is printed. LABEL precedes each line of output, because runs may be parallel.
set -euo pipefail
label=$1
shift
work=$(mktemp -d -t coordd-disk.XXXXXX)
evidence=$(mktemp -d -t coordd-disk-evidence.XXXXXX)
clean() {
  rm -rf "$work"
  rmdir "$evidence" 2>/dev/null || echo "evidence of the failure: $evidence"
  if losetup --all 2>/dev/null | grep -F "$work"; then echo "loop devices were left behind"; exit 1; fi
}
trap clean EXIT
trap 'exit 130' INT TERM
TMPDIR=$work COORDD_EVIDENCE=$evidence unshare --mount --pid --fork --kill-child --mount-proc "$@" 2>&1 |
  sed -u "s/^/$label: /"
