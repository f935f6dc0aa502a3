#!/usr/bin/env bash
# Tests coordd.service with systemd-analyze and, as root, through its whole lifecycle under an
# isolated systemd.
#
#   deploy/systemd/test.sh bin/coordd
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
binary=$(realpath "$1")
most=20 # maximum exposure score in tenths; systemd rates less than 2.0 as OK or better

# shellcheck source=deploy/systemd/isolated.sh
. "$here/isolated.sh"

echo "== systemd-analyze"
mkdir -p "$work/unit/coordd.service.d"
sed "s#^ExecStart=[^ ]*#ExecStart=$binary#" "$here/coordd.service" >"$work/unit/coordd.service"
cp "$here/tls.conf" "$work/unit/coordd.service.d/"
said=$(systemd-analyze verify --man=no "$work/unit/coordd.service" 2>&1) || fail "verify: $said"
said=$(grep -v "Unknown key.* 'Restart\(Steps\|MaxDelaySec\)' in section" <<<"$said" || true) # before systemd 254
[ -z "$said" ] || fail "verify: $said"
systemd-analyze security --offline=true --no-pager --threshold=$most "$work/unit/coordd.service" >"$work/security" ||
  { grep '^✗' "$work/security" >&2; fail "the unit is more exposed than $most tenths"; }
tail -n 1 "$work/security"

if ! can_boot; then
  echo "SKIPPED: starting the unit needs $boot_needs"
  exit 0
fi

echo "== under an isolated systemd"
mkdir -p "$work/files/etc/systemd/system/coordd.service.d" "$work/files/etc/coordd" "$work/files/usr/local/bin"
install -m 755 "$binary" "$work/files/usr/local/bin/coordd"
cp "$here/coordd.service" "$work/files/etc/systemd/system/"
cp "$here/coordd.yaml" "$work/files/etc/coordd/"
# Shorten timeouts and log to a file. The unit's restrictions are unchanged.
cat >"$work/files/etc/systemd/system/coordd.service.d/test.conf" <<'CONF'
[Service]
RestartSec=100ms
RestartMaxDelaySec=200ms
WatchdogSec=5s
StandardOutput=append:/run/coordd.log
StandardError=append:/run/coordd.log
CONF
boot

inside systemctl start coordd || fail "the unit does not start"
expect ActiveState active "after the start"
case $(inside systemctl show -P StatusText coordd) in "leader of 1 members in term "*) ;; *) fail "status: $(inside systemctl show -P StatusText coordd)" ;; esac
inside coordd lock run demo -- true || fail "no lock under the unit's restrictions"
echo "started: $(inside systemctl show -P StatusText coordd)"

inside sed -i 's/^log-level: .*/log-level: debug/' /etc/coordd/coordd.yaml
inside systemctl reload coordd || fail "reload"
wait_for "the new log level" inside grep -q 'level=debug' /run/coordd.log
wait_for "the end of the reload" is ActiveState active
echo "reloaded"

pid=$(inside systemctl show -P MainPID coordd)
inside kill -STOP "$pid"
wait_for "the watchdog" is NRestarts 1
wait_for "the start after the watchdog" is ActiveState active
inside grep -q 'SIGABRT' /run/coordd.log || fail "the watchdog left no stack trace"
inside coordd lock run demo -- true || fail "no lock after the watchdog"
echo "killed by the watchdog when stalled, and restarted"

inside systemctl stop coordd
expect Result success "after the stop"
expect ExecMainStatus 0 "after the stop"
echo "stopped"

inside cp /etc/coordd/coordd.yaml /run/good.yaml
echo 'log-levle: info' | inside tee -a /etc/coordd/coordd.yaml >/dev/null
inside systemctl reset-failed coordd 2>/dev/null || true # an inactive unit is not loaded
if inside systemctl start coordd 2>/dev/null; then fail "a broken configuration starts"; fi
expect ActiveState failed "after a broken configuration"
expect NRestarts 0 "after a broken configuration"
inside cp /run/good.yaml /etc/coordd/coordd.yaml
echo "an invalid configuration is not retried"

inside systemctl reset-failed coordd 2>/dev/null || true # an inactive unit is not loaded
printf 'peer-listen: 10.9.8.7:8410\ninsecure: true\n' | inside tee -a /etc/coordd/coordd.yaml >/dev/null
inside systemctl --no-block start coordd
often() { [ "$(inside systemctl show -P NRestarts coordd)" -ge 25 ]; }
wait_for "twenty-five starts without the address" often
inside ip address add 10.9.8.7/32 dev lo
wait_for "the start with the address" is ActiveState active
echo "an unavailable address is retried"
