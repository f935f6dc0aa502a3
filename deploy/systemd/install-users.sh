#!/bin/sh
# Installs users.yaml, and reloads the nodes. Run this script on the administration host, in the
# directory that has the file (see docs/quotas.md).
set -eu
if [ $# = 0 ]; then
  echo "usage: $0 NAME..." >&2
  exit 2
fi

install_on() {
  ssh "$1" mkdir -p -m 700 coordd-users || return
  scp users.yaml "$1:coordd-users/" || return
  # The file is renamed into place, because a partial one would disconnect the missing users. A
  # stopped node reads the file when it starts.
  ssh "$1" 'install -m 600 -o coordd coordd-users/users.yaml /etc/coordd/users.yaml.new &&
    mv /etc/coordd/users.yaml.new /etc/coordd/users.yaml && rm -r coordd-users &&
    if systemctl is-active --quiet coordd; then systemctl reload coordd; fi'
}

if ! coordd check users users.yaml; then
  echo "$0: the check of users.yaml failed, so no node was changed" >&2
  exit 1
fi

# One failed node must not keep a revocation from the others.
failed=
for name; do
  install_on "$name" || failed="$failed $name"
done
if [ -n "$failed" ]; then
  echo "$0: failed to install users.yaml on$failed, where the previous users may remain in force" >&2
  echo "Correct the cause, then run: $0$failed" >&2
  exit 1
fi
