#!/bin/sh
# Installs a CA bundle and each node's key pair from DIR, and reloads the nodes. Run this script on
# the administration host, with an admin's environment (see docs/security.md).
set -eu
if [ $# -lt 3 ]; then
  echo "usage: $0 CA_FILE DIR NAME..." >&2
  exit 2
fi
ca=$1
dir=$2
shift 2

coordd pki check --ca "$ca" --dir "$dir"
failed=
for name; do
  ssh "$name" mkdir -p -m 700 coordd-certificates
  scp "$ca" "$name:coordd-certificates/ca.crt"
  scp "$dir/$name.crt" "$dir/$name.key" "$name:coordd-certificates/"
  # The files are renamed into place, so that the node never reads a partial one.
  ssh "$name" 'install -d -m 700 /etc/coordd/staged &&
    install -m 600 -o coordd coordd-certificates/* /etc/coordd/staged/ &&
    chmod 644 /etc/coordd/staged/ca.crt &&
    mv /etc/coordd/staged/* /etc/coordd/ && rm -r coordd-certificates'
  # One node's invalid setting must not keep the certificates from the others.
  ssh "$name" systemctl reload coordd || failed="$failed $name"
done
if [ -n "$failed" ]; then
  echo "$0: the files are installed, but the reload failed on$failed: see the node's log" >&2
  exit 1
fi
coordd pki check --ca "$ca" --dir "$dir" --installed
