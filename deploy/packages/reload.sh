#!/bin/sh
# Makes systemd reread the unit, and deliberately starts nothing. The sample configuration would
# bootstrap a one-node cluster, and unattended upgrades would restart all members at once.
set -e
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
