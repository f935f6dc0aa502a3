#!/usr/bin/env bash
# Tests the .deb and the .rpm. The arguments are the outputs of `make dist` for this platform, of
# 0.3.0 and of a later version. Packages are installed only in a scratch directory and under an
# isolated systemd.
#
#   deploy/packages/test.sh OLD NEW
set -euo pipefail
old=$(realpath "$1")
new=$(realpath "$2")
# shellcheck source=deploy/systemd/isolated.sh
. "$(dirname "$0")/../systemd/isolated.sh"
can_boot || fail "this test needs $boot_needs"

config=/etc/coordd/coordd.yaml
# check_files ROOT FILE... checks the files of both formats, and the given ones.
check_files() {
  local root=$1 file
  shift
  for file in usr/bin/coordd $config usr/lib/systemd/system/coordd.service usr/share/man/man1/coordd{,-lock-run}.1.gz \
    usr/share/bash-completion/completions/coordd usr/share/fish/vendor_completions.d/coordd.fish \
    usr/share/doc/coordd/{THIRD-PARTY-LICENSES,systemd/{tls.conf,install-node.sh}} "$@"; do
    [ -s "$root/$file" ] || fail "the package lacks $file"
  done
  cmp "$root/usr/bin/coordd" "$new/coordd-linux-$(go env GOARCH)" || fail "the package contains another binary"
}

echo "== lintian"
lintian --allow-root --fail-on error --tag-display-limit 0 "$new"/*.deb || fail "lintian reports errors"
dpkg-deb --extract "$new"/*.deb "$work/deb"
check_files "$work/deb" usr/share/zsh/vendor-completions/_coordd usr/share/doc/coordd/copyright
perl -e 'do $ARGV[0]; exit !grep { "coordd.service" =~ $_ && !$nrconf{override_rc}{$_} } keys %{$nrconf{override_rc}}' \
  "$work/deb/etc/needrestart/conf.d/coordd.conf" || fail "needrestart would restart the service"

echo "== the .rpm in a scratch root"
# The scratch root has no shell. The scripts run under systemd below.
scratch_rpm() { rpm --root "$work/rpm" --dbpath /rpmdb --nodeps --noscripts "$@"; }
scratch_rpm --install "$new"/*.rpm
scratch_rpm --verify --nouser --nogroup coordd || fail "the installed files differ from the package's list"
check_files "$work/rpm" usr/share/zsh/site-functions/_coordd usr/share/licenses/coordd/{LICENSE,THIRD-PARTY-LICENSES}
rpm --dbpath "$work/rpm/rpmdb" --query --queryformat '[%{FILEFLAGS:fflags} %{FILENAMES}\n]' coordd >"$work/flags"
grep -qx "cn $config" "$work/flags" || fail "$config is not %config(noreplace)"

mkdir -p "$work/files/packages" "$work/files/etc/systemd/system/coordd.service.d"
for format in deb rpm; do
  cp "$old"/*.$format "$work/files/packages/old.$format"
  cp "$new"/*.$format "$work/files/packages/new.$format"
done
cp "$(dirname "$0")/../systemd/coordd.service" "$work/files/packages/manual.service"
printf '[Service]\nStandardOutput=append:/run/coordd.log\n' >"$work/files/etc/systemd/system/coordd.service.d/test.conf"
boot
# In a container image, this policy would hide a package's attempt to start a service.
inside rm -f /usr/sbin/policy-rc.d

# The RPM database of a Debian host does not list /bin/sh, hence --nodeps.
install_deb() { inside dpkg --refuse-downgrade --force-confold --install "/packages/$1.deb" >/dev/null; }
install_rpm() { inside rpm --upgrade --nodeps "/packages/$1.rpm"; }
purge_deb() { inside dpkg --purge coordd >/dev/null; }
purge_rpm() { inside rpm --erase coordd; }

start() { inside timeout 120 systemctl enable --quiet --now coordd || fail "the unit does not start"; }
main_pid() { inside systemctl show -P MainPID coordd; }
runs_installed_binary() { inside cmp -s "/proc/$(main_pid)/exe" /usr/bin/coordd; }
next_fence() { inside coordd lock run counter -- printenv COORDD_FENCE; }
expect_idle() {
  expect ActiveState inactive "$1"
  [ "$(inside systemctl is-enabled coordd)" = disabled ] || fail "$1: the unit is not disabled"
}

for format in deb rpm; do
  echo "== the .$format under an isolated systemd"
  install_$format new
  expect_idle "after the installation"
  inside systemctl preset coordd
  expect_idle "after applying the presets"
  inside test ! -e /var/lib/coordd || fail "the installation created a data directory"
  echo "installed, and neither started nor enabled"

  inside mount --mkdir -t tmpfs -o mode=755 disk /var/lib/coordd
  start
  next_fence >/dev/null || fail "the node grants no lock on a dedicated disk"
  purge_$format
  inside sh -ec 'umount /var/lib/coordd; rmdir /var/lib/coordd; userdel coordd'
  echo "started on a dedicated disk"

  install_$format old
  inside sed -i 's/^log-level: .*/log-level: warn/' $config
  start
  runs_installed_binary || fail "the unit does not run /usr/bin/coordd"
  inside systemctl reload coordd || fail "the unit does not reload"
  pid=$(main_pid)
  inside rm -f /run/held /run/release
  inside coordd lock run held --ttl 60s -- sh -c 'touch /run/held; until [ -e /run/release ]; do sleep 0.1; done' &
  holder=$!
  wait_for "the lock" inside test -e /run/held
  inside coordd lock run job --once=first -- true

  install_$format new
  expect MainPID "$pid" "after the upgrade"
  expect UnitFileState enabled "after the upgrade"
  expect NeedDaemonReload no "after the upgrade"
  if runs_installed_binary; then fail "the upgrade did not replace the binary"; fi
  inside grep -qx 'log-level: warn' $config || fail "the upgrade replaced the edited configuration"
  inside grep -q '^coordd:' /etc/passwd || fail "the upgrade created no user"
  inside systemctl reload coordd || fail "the unit does not reload after the upgrade"
  inside coordd snapshot compact >/dev/null || fail "the running node cannot create files after the upgrade"
  expect MainPID "$pid" "after the upgrade and a reload"
  inside timeout 120 systemctl restart coordd
  runs_installed_binary || fail "the restart did not load the new binary"
  inside touch /run/release
  wait $holder || fail "the holder lost its lock"
  echo "upgraded without a restart; the configuration and a lock survived the upgrade and a restart"

  fence=$(next_fence)
  purge_$format
  expect ActiveState inactive "after the purge"
  expect LoadState not-found "after the purge"
  for file in /usr/bin/coordd $config /usr/share/doc/coordd /etc/systemd/system/multi-user.target.wants/coordd.service; do
    inside test ! -e "$file" -a ! -L "$file" || fail "the purge left $file"
  done
  install_$format new
  expect_idle "after the reinstallation"
  start
  [ "$(next_fence)" -gt "$fence" ] || fail "the fencing token did not increase after the purge"
  inside coordd lock run job --once=first -- false || fail "the purge lost a mark"
  echo "purged and reinstalled with the same data"

  inside cp /usr/bin/coordd /usr/local/bin/
  inside cp /packages/manual.service /etc/systemd/system/coordd.service
  inside systemctl reenable --quiet coordd
  inside timeout 120 systemctl restart coordd
  pid=$(main_pid)
  purge_$format
  expect MainPID "$pid" "after a purge beside a manual installation"
  echo "a manual installation keeps running"

  # The steps of deploy/systemd/README.md for a switch to the package.
  inside mkdir -p /etc/coordd
  printf 'data-dir: /var/lib/coordd\nlog-level: error\n' | inside tee $config >/dev/null
  install_$format new
  inside rm /usr/local/bin/coordd /etc/systemd/system/coordd.service
  inside systemctl reenable --quiet coordd
  inside timeout 120 systemctl restart coordd
  [ "$(inside readlink "/proc/$(main_pid)/exe")" = /usr/bin/coordd ] || fail "the unit still runs the manual installation"
  inside test -e /etc/systemd/system/multi-user.target.wants/coordd.service || fail "the unit is not enabled after the switch"
  inside grep -qx 'log-level: error' $config || fail "the package replaced the manual configuration"
  echo "switched from the manual installation"

  purge_$format
  inside rm -rf /etc/coordd /var/lib/coordd /var/lib/private/coordd
  inside userdel coordd
done
