#!/bin/sh
# Prepares a host for coordd.service. Run this script as root before you install or update the unit;
# the packages run it too. A running node is not affected.
set -e
root=${DPKG_ROOT:-}

# A running dynamic user named coordd would otherwise count as an existing account.
export SYSTEMD_NSS_DYNAMIC_BYPASS=1
has_account() {
  if [ -n "$root" ]; then grep -q '^coordd:' "$root/etc/$1"; else getent "$1" coordd >/dev/null; fi
}
has_account group || groupadd ${root:+--prefix "$root"} --system coordd
has_account passwd || useradd ${root:+--prefix "$root"} --system --gid coordd \
  --home-dir /var/lib/coordd --no-create-home --shell /usr/sbin/nologin coordd

# Up to 0.3.0, the unit had DynamicUser=yes, which keeps the data in /var/lib/private. Without that
# setting, systemd moves the data at the unit's next command, even a reload of the running node. If
# the move fails, as for a mount point, the next start gets an empty directory.
has_private_data() {
  case $(readlink "$root/var/lib/coordd") in
  private/coordd | /var/lib/private/coordd) ;;
  *) [ ! -e "$root/var/lib/coordd" ] && [ -d "$root/var/lib/private/coordd" ] ;;
  esac
}
dropin=$root/etc/systemd/system/coordd.service.d/00-private-data.conf
if has_private_data; then
  umask 022
  mkdir -p "${dropin%/*}"
  cat >"$dropin.new" <<'END'
# Keeps the data of coordd in /var/lib/private/coordd. Delete this file only while the node is stopped.
[Unit]
AssertPathIsMountPoint=
RequiresMountsFor=/var/lib/private/coordd
[Service]
DynamicUser=yes
END
  mv "$dropin.new" "$dropin"
else
  rm -f "$dropin"
fi
