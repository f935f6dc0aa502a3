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
if grep -n '^[^#]*%d\|=%d' "$here/coordd.service" "$here/tls.conf"; then fail "systemd 249 lacks the specifier %d"; fi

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
cp -r "$here" "$work/files/sources"
boot
echo "systemd $(inside systemctl show -P Version)"
inside sh /sources/setup.sh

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
for line in 'log-levle: info' 'cluster: other'; do
  inside sed -i "\$a $line" /etc/coordd/coordd.yaml
  if inside systemctl reload coordd 2>/dev/null; then fail "the reload with '$line' succeeded, want a failure"; fi
  expect ActiveState active "after a failed reload"
  expect MainPID "$pid" "after a failed reload"
  inside sed -i "\$d" /etc/coordd/coordd.yaml
  inside systemctl reload coordd || fail "the reload without '$line' failed, want success"
done
echo "the reload fails while the node could not start again"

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

unit=/etc/systemd/system/coordd.service
restart() { inside timeout 120 systemctl restart coordd || fail "$1: the unit does not start"; }
write_record() { inside coordd lock run job --once=first -- true || fail "$1: the node accepts no write"; }
expect_record() { inside coordd lock run job --once=first -- false || fail "$1: the node has lost its data"; }
install_unit() {
  inside cp "/sources/$1" $unit
  inside systemctl daemon-reload
}
# reset_host deletes the data, the mounts and the user, and leaves an empty file system at /disk.
reset_host() {
  inside systemctl stop coordd
  # shellcheck disable=SC2016 # the inner shell expands the variable
  inside sh -ec 'for dir in /var/lib/private/coordd /var/lib/coordd /disk; do
      if mountpoint -q $dir; then umount $dir; fi
      rm -rf $dir
    done
    : >/etc/fstab
    : >/run/coordd.log
    cp /run/good.yaml /etc/coordd/coordd.yaml
    userdel coordd
    mount --mkdir -t tmpfs -o mode=755 disk /disk
    mkdir -m 700 /disk/lost+found'
  inside rm -f $unit.d/{00-private-data,tls}.conf
  inside systemctl daemon-reload
}

reset_host
inside sh /sources/setup.sh
inside sh -ec 'cd /run
  umask 077
  coordd pki init --cluster coordd
  coordd pki issue --name n1 --host 127.0.0.1
  mkdir /etc/coordd/tls
  cp pki/ca.crt /etc/coordd/tls/
  cp pki/n1.crt /etc/coordd/tls/node.crt
  cp pki/n1.key /etc/coordd/tls/node.key
  echo "users: [{user: app, password: test-password, namespaces: [default]},
    {user: billing, password: change-me, namespaces: [billing]}]" >/etc/coordd/tls/users.yaml
  echo "name: n1" >>/etc/coordd/coordd.yaml' >/dev/null
sed 's/^#\([A-Z]\)/\1/' "$here/tls.conf" | inside tee $unit.d/tls.conf >/dev/null
inside systemctl daemon-reload
restart "with tls.conf"
inside systemctl reload coordd || fail "with tls.conf: the unit does not reload"
inside env COORDD_USER=app COORDD_PASSWORD=test-password coordd lock run demo --nats-url tls://127.0.0.1:4222 \
  --tls-ca /run/pki/ca.crt -- true || fail "with tls.conf: no lock over TLS"
echo "tls.conf passes the certificates and the users"

# The timer of docs/recipes.md, as printed. An old stamp file makes Persistent= start the missed run.
for name in report.timer report.service; do
  sed -n "/^# $name$/,/^\`*$/{/^\`/!p}" "$here/../../docs/recipes.md" | inside tee /etc/systemd/system/$name >/dev/null
done
# shellcheck disable=SC2016 # the backquotes end the code block
sed -n '/^nats-url: /,/^`/{s#tls://.*#tls://127.0.0.1:4222#; /^`/!p}' "$here/../../docs/jobs.md" |
  inside tee /etc/coordd/client.yaml >/dev/null
printf '#!/bin/sh\nprintenv COORDD_ONCE_KEY >>/run/reports\n' | inside tee /opt/report >/dev/null
inside sh -ec 'useradd --system report
  install -m 644 /run/pki/ca.crt /etc/coordd/ca.crt
  install -o report /dev/null /run/reports
  chown report /etc/coordd/client.yaml
  chmod 600 /etc/coordd/client.yaml
  chmod 755 /opt/report'
inside mkdir -p /var/lib/systemd/timers
inside touch -d '2 days ago' /var/lib/systemd/timers/stamp-report.timer
inside systemctl enable --quiet --now report.timer
wait_for "the timer's run" inside test -s /run/reports
for attempt in 1 2; do # systemd merges the first start with a run that is still active
  inside timeout 120 systemctl start report.service || fail "start $attempt of report.service failed, want a skipped run"
done
repeated=$(inside uniq -d /run/reports)
[ -z "$repeated" ] || fail "report.service repeated the run $repeated, want one run per key"
inside systemctl disable --quiet --now report.timer
echo "the manual's timer runs its job once"

reset_host
inside sh /sources/setup.sh
inside mount --mkdir --bind /disk /var/lib/coordd
restart "on a dedicated disk"
write_record "on a dedicated disk"
inside systemctl stop coordd
inside umount /var/lib/coordd
echo 'disk /var/lib/coordd missingfs nofail 0 0' | inside tee /etc/fstab >/dev/null
# Until systemd rereads the table, only the node can detect the missing disk.
inside systemctl --no-block start coordd
wait_for "the report of the missing disk" inside grep -q '/var/lib/coordd is configured as a mount point' /run/coordd.log
inside systemctl stop coordd
inside systemctl daemon-reload
if inside timeout 120 systemctl start coordd 2>"$work/error"; then fail "the unit starts although its disk failed to mount"; fi
grep -q dependency "$work/error" || fail "start without the disk: got '$(cat "$work/error")', want a failed dependency"
[ -z "$(inside ls -A /var/lib/coordd)" ] || fail "the node wrote below the unmounted disk"
echo '/disk /var/lib/coordd none bind,nofail 0 0' | inside tee /etc/fstab >/dev/null
inside systemctl daemon-reload
restart "after the repair of the disk"
expect_record "after the repair of the disk"
echo "runs on a dedicated disk, and never without it"

for location in "a dedicated disk" "the root disk"; do
  what="update of the unit of 0.3.0 on $location"
  reset_host
  inside install -d -m 700 /var/lib/private
  if [ "$location" = "a dedicated disk" ]; then inside mount --mkdir --bind /disk /var/lib/private/coordd; fi
  install_unit testdata/coordd-0.3.0.service
  restart "before the $what"
  write_record "before the $what"
  pid=$(inside systemctl show -P MainPID coordd)
  inside sh /sources/setup.sh
  inside sh /sources/setup.sh # a second run is harmless
  install_unit coordd.service
  inside systemctl reload coordd || fail "$what: the unit does not reload"
  inside coordd snapshot compact >/dev/null || fail "$what: the running node cannot create files"
  expect MainPID "$pid" "$what"
  restart "$what"
  expect_record "$what"

  # The steps of docs/reference/versions.md for leaving /var/lib/private.
  inside systemctl stop coordd
  inside rm $unit.d/00-private-data.conf
  inside systemctl daemon-reload
  if [ "$location" = "a dedicated disk" ]; then
    if inside timeout 120 systemctl start coordd 2>/dev/null; then fail "$what: the unit starts without the drop-in"; fi
    inside test -L /var/lib/coordd || fail "$what: the rejected start deleted the link to the data"
    inside sh -ec 'umount /var/lib/private/coordd; rm /var/lib/coordd; mount --mkdir --bind /disk /var/lib/coordd'
  fi
  restart "$what, without the drop-in"
  expect_record "$what, without the drop-in"
  inside test ! -L /var/lib/coordd || fail "$what: the data is still in /var/lib/private"
  echo "the $what keeps the data"
done
