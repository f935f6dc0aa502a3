# shellcheck shell=bash
# Sourced by tests that need a real systemd. It runs as PID 1 in separate namespaces, on an overlay
# of / that is kept in memory, so the host's systemd, network and files are not touched.

work=$(mktemp -d)
cgroup=
manager=
cleanup() {
  if [ -n "$manager" ]; then kill -KILL "$manager" 2>/dev/null || true; wait 2>/dev/null || true; fi # kills its children too
  if [ -n "$cgroup" ]; then find "$cgroup" -depth -type d -exec rmdir {} + 2>/dev/null || true; fi
  rm -rf "$work"
}
trap cleanup EXIT

fail() {
  echo "FAILED: $*" >&2
  if [ -n "$manager" ]; then
    inside systemctl show -p Result,ExecMainCode,ExecMainStatus,NRestarts,StatusText coordd >&2 || true
    inside tail -n 40 /run/coordd.log >&2 || true
  fi
  exit 1
}

# wait_for TEXT COMMAND... retries a command until it succeeds.
wait_for() {
  local what=$1 end=$((SECONDS + 120))
  shift
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $end ] || fail "$what: not within two minutes; $(cat "$work/boot.log")"
    sleep 0.2
  done
}
inside() { nsenter -t "$manager" -m -p -u -i -n -C -- "$@"; }
is() { [ "$(inside systemctl show -P "$1" coordd)" = "$2" ]; }
expect() { is "$1" "$2" || fail "$3: $1 is $(inside systemctl show -P "$1" coordd), not $2"; }

systemd=/lib/systemd/systemd
cgroups=$(findmnt -n -t cgroup2 -o TARGET | head -n 1 || true)
can_overlay() { # overlay on /, which a container may forbid
  # shellcheck disable=SC2016 # the inner shell expands the variables
  unshare --mount --pid --fork --cgroup --propagation private bash -c \
    'd=$(mktemp -d) && mount -t tmpfs tmpfs "$d" && mkdir "$d/upper" "$d/work" "$d/root" &&
     mount -t overlay -o "lowerdir=/,upperdir=$d/upper,workdir=$d/work" overlay "$d/root"; code=$?; umount -R "$d"; rmdir "$d"; exit $code' 2>/dev/null
}
# shellcheck disable=SC2034 # for the callers' messages
boot_needs="root, namespaces, an overlay of /, cgroup2 and $systemd"
can_boot() { [ "$(id -u)" = 0 ] && [ -x $systemd ] && [ -n "$cgroups" ] && can_overlay; }

# boot starts systemd with the contents of $work/files added to its root, and no service running.
# To test another version of systemd, set SYSTEMD_FILES to a directory with its usr/lib/systemd.
boot() {
  local root=$work/root started
  mkdir -p "$work/files/etc/systemd/system" "$work/layer" "$root"
  printf '[Unit]\nDefaultDependencies=no\n' >"$work/files/etc/systemd/system/nothing.target"
  cat >"$work/boot.sh" <<'BOOT'
set -eu
mount -t tmpfs tmpfs "$work/layer"
mkdir "$work/layer/upper" "$work/layer/work"
mount -t overlay -o "lowerdir=/,upperdir=$work/layer/upper,workdir=$work/layer/work" overlay "$root"
cd "$root"
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=1777 tmpfs tmp
mount -t tmpfs -o mode=755 tmpfs dev
for n in null zero full random urandom tty; do touch dev/$n; mount --bind /dev/$n dev/$n; done
ln -s /proc/self/fd dev/fd
mkdir dev/pts
mount -t devpts -o newinstance,ptmxmode=0666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ip link set lo up
rm -rf etc/systemd/system etc/coordd usr/local/bin/coordd var/lib/coordd var/lib/private/coordd
sed -i '/^coordd:/d' etc/passwd etc/group etc/shadow etc/gshadow
cp -r ${SYSTEMD_FILES:+"$SYSTEMD_FILES/."} "$work/files/." .
mkdir old
pivot_root . old
umount -l /old
mount --make-rshared / # LoadCredential= needs propagation, which no longer reaches the host
exec env -i container=test PATH=/usr/sbin:/usr/bin:/sbin:/bin /lib/systemd/systemd --system --unit=nothing.target
BOOT
  cgroup=$cgroups/coordd-unit-$$
  mkdir "$cgroup"
  (
    echo $BASHPID >"$cgroup/cgroup.procs"
    export work root
    exec unshare --mount --pid --fork --uts --ipc --net --cgroup --propagation private bash "$work/boot.sh"
  ) >"$work/boot.log" 2>&1 &
  started=$!
  wait_for "the first process" pgrep -P $started
  manager=$(pgrep -P $started)
  # Until the script executes systemd, `inside` would still reach the host's files.
  wait_for "the new root" grep -qx systemd "/proc/$manager/comm"
  wait_for "systemd" inside systemctl show
}
