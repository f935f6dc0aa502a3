#!/bin/sh
# Installs users.yaml, and reloads the nodes. Run this script on the administration host, in the
# directory that has the file (see docs/quotas.md).
set -eu
if [ $# = 0 ]; then
  echo "usage: $0 NAME..." >&2
  exit 2
fi

for name; do
  ssh "$name" mkdir -p -m 700 coordd-users
  scp users.yaml "$name:coordd-users/"
  # The file is renamed into place, because a partial one would disconnect the missing users. A
  # stopped node reads the file when it starts.
  ssh "$name" 'install -m 600 -o coordd coordd-users/users.yaml /etc/coordd/users.yaml.new &&
    mv /etc/coordd/users.yaml.new /etc/coordd/users.yaml && rm -r coordd-users &&
    if systemctl is-active --quiet coordd; then systemctl reload coordd; fi'
done
