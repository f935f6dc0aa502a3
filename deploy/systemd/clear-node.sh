#!/bin/sh
# Stops and disables a node, and moves its data to /var/lib/coordd.LABEL, unless that exists. Run
# this script on the administration host (see docs/membership.md).
set -eu
if [ $# != 2 ] || [ -z "$2" ]; then
  echo "usage: $0 NAME LABEL" >&2
  exit 2
fi
# ssh joins its arguments into one command line.
case $2 in *[!A-Za-z0-9._-]*)
  echo "the label \"$2\" is invalid: use only letters, digits, '.', '_' and '-'" >&2
  exit 2
  ;;
esac

ssh "$1" sh -es "$1" "/var/lib/coordd.$2" <<'END'
if [ -e "$2" ]; then
  echo "$1 was already cleared: $2 exists; to clear $1 again, rename that directory"
  exit
fi
if systemctl cat coordd >/dev/null 2>&1; then systemctl disable --now coordd; fi
# Only the contents move, because the directory may be a mount point or a link.
mkdir -p -m 700 "$2.part" /var/lib/coordd
find /var/lib/coordd/ -mindepth 1 -maxdepth 1 ! -name lost+found \
  -exec mv --backup=numbered -t "$2.part" {} +
mv "$2.part" "$2"
END
