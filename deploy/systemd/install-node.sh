#!/bin/sh
# Installs and enables one node, but does not start it. Run this script on the administration host,
# in the directory that has coordd.yaml, users.yaml and pki/ (see docs/deploy.md).
set -eu
if [ $# -lt 2 ] || [ $# -gt 3 ]; then
  echo "usage: $0 NAME ADDRESS [LINE]" >&2
  echo "LINE replaces peers and join of coordd.yaml, as in 'join: [10.0.0.1:8410]'" >&2
  exit 2
fi
name=$1
here=$(dirname "$0")
binary=bin/coordd
if ! [ -e $binary ]; then binary=$here/../coordd; fi # as in a release archive

# Windows tools start a file with a byte order mark, which the server accepts but awk does not.
decode() {
  case $(od -An -tx1 -N3 "$1" | tr -d ' \n') in
  efbbbf) tail -c +4 "$1" ;;
  fffe* | feff*) iconv -f UTF-16 -t UTF-8 "$1" ;;
  *) cat "$1" ;;
  esac
}
template=$name.yaml.in
trap 'rm -f "$template"' EXIT
decode coordd.yaml >"$template"

# coordd.yaml is the configuration of any one node. The new node gets its own name, key pair and
# address in place of that node's. The first pass over the file finds those values.
ADDRESS=$2 NAME=$name LINE=${3-} awk '
  function replace(old, new,    at) {
    at = index($0, old)
    if (at) $0 = substr($0, 1, at - 1) new substr($0, at + length(old))
  }
  { sub(/\r$/, "") }
  NR == FNR {
    value = $2
    gsub(/["\047]/, "", value)
    if ($1 == "name:") name = value
    if ($1 == "peer-listen:" && sub(/:[0-9]+$/, "", value)) address = value
    next
  }
  name == "" || address == "" {
    print "coordd.yaml must set name and peer-listen" > "/dev/stderr"
    exit 2
  }
  /^[a-z]/ { key = $1 }
  ENVIRON["LINE"] != "" && (key == "peers:" || key == "join:") { next }
  /^name:/ { $0 = "name: " ENVIRON["NAME"] }
  key ~ /^node-tls-(cert|key):/ { replace("/" name ".", "/" ENVIRON["NAME"] ".") }
  key ~ /-(listen|advertise):/ { replace(address ":", ENVIRON["ADDRESS"] ":") }
  { print }
  END { if (ENVIRON["LINE"] != "") print ENVIRON["LINE"] }
' "$template" "$template" >"$name.yaml"

ssh "$name" mkdir -p -m 700 coordd-setup
scp "$name.yaml" users.yaml pki/ca.crt "pki/$name.crt" "pki/$name.key" "$name:coordd-setup/"
# A package provides the binary, the unit and the user.
packaged_unit=/usr/lib/systemd/system/coordd.service
if ! ssh "$name" test -e "$packaged_unit"; then
  scp "$binary" "$here/coordd.service" "$here/setup.sh" "$name:coordd-setup/"
fi
ssh "$name" sh -es "$name" "$packaged_unit" <<'END'
if ! [ -e "$2" ]; then
  coordd-setup/coordd version >/dev/null # fails for a binary of another platform
  sh coordd-setup/setup.sh
  install -d /etc/coordd /etc/systemd/system
  install -m 755 coordd-setup/coordd /usr/local/bin/
  install -m 644 coordd-setup/coordd.service /etc/systemd/system/
fi
install -m 644 "coordd-setup/$1.yaml" /etc/coordd/coordd.yaml
# Local clients, such as cron jobs, read the CA certificate.
install -m 644 -o coordd coordd-setup/ca.crt /etc/coordd/
install -m 600 -o coordd "coordd-setup/$1.crt" coordd-setup/*.key coordd-setup/users.yaml /etc/coordd/
rm -r coordd-setup
systemctl daemon-reload
systemctl enable coordd
END
