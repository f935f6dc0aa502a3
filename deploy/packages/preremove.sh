#!/bin/sh
# Stops and disables the service when the package is removed, but not when it is upgraded. dpkg
# passes the action, and RPM passes the number of versions that will remain.
set -e
case $1 in
remove | 0) ;;
*) exit 0 ;;
esac
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then
  # A manual installation has a unit of the same name, which runs another binary.
  case $(systemctl show -p ExecStart coordd.service) in
  *'path=/usr/bin/coordd '*) systemctl disable --now coordd.service || true ;;
  esac
fi
