#!/usr/bin/env bash
# Runs a command with pinned versions of Python, Node and the libraries that applications use with
# the clients. The first run installs them into .tools/versions, which needs Linux and micromamba.
# mysqlclient is compiled, which needs gcc, pkg-config and libmariadb-dev. The environment java has
# only the oldest supported JDK.
#
# To update the pins, edit the runtimes below and the files requirements.in and package.json, run
# `run.sh --lock oldest|newest`, and update "Tested versions" in docs/reference/clients.md.
set -euo pipefail

usage() {
  echo "usage: $0 oldest|lts|newest|java COMMAND..." >&2
  echo "       $0 --lock oldest|newest" >&2
  exit 2
}

[ $# -ge 2 ] || usage
environment=$1
if [ "$1" = --lock ]; then environment=$2; fi

# lts differs from newest only in Node.
case $environment in
oldest) python=3.9.23 node=18.20.5 libraries=oldest ;;
lts) python=3.15.1 node=24.16.0 libraries=newest ;;
newest) python=3.15.1 node=26.10.0 libraries=newest ;;
java) jdk=17.0.18 libraries=none ;;
*) usage ;;
esac
uv=0.14.0

# The oldest libraries also run on Debian 12's runtimes.
if [ "$1" != --lock ] && [ "$1" != java ] && ! command -v micromamba >/dev/null; then
  echo "SKIPPED: the pinned runtimes need micromamba; using the system's, with the oldest libraries" >&2
  python=system
  libraries=oldest
fi

root=$(cd "$(dirname "$0")/../.." && pwd)
pins=$root/clients/versions/$libraries
tools=$root/.tools/versions

# use NAME INSTALL ARG... puts the programs of $tools/NAME first in PATH. Unless an earlier
# installation has completed, it first calls `INSTALL DIRECTORY ARG...`.
use() {
  local dir=$tools/$1
  if ! [ -e "$dir/complete" ]; then
    mkdir -p "$tools"
    (
      flock 9
      if [ -e "$dir/complete" ]; then exit; fi
      echo "installing $dir"
      rm -rf "$dir"
      "$2" "$dir" "${@:3}"
      touch "$dir/complete"
    ) 9>"$tools/lock" </dev/null >&2
  fi
  PATH=$dir/bin:$PATH
}

# Only the runtime's own programs are linked, because its dependencies would hide the system's
# openssl, among others.
install_runtime() {
  local dir=$1 package=$2 program
  micromamba create --quiet --yes --prefix "$dir/conda" --override-channels --channel conda-forge "$package"
  mkdir "$dir/bin"
  for program in "${@:3}"; do ln -s "../conda/bin/$program" "$dir/bin/"; done
}

install_uv() {
  python3 -m venv "$1/venv"
  "$1/venv/bin/pip" install --quiet "uv==$uv"
  mkdir "$1/bin"
  ln -s ../venv/bin/uv "$1/bin/"
}

install_pypi() {
  "$(realpath "$(python3 -c 'import sys; print(sys.executable)')")" -m venv --without-pip "$1"
  uv pip sync --quiet --compile-bytecode --python "$1" "$pins/requirements.txt"
}

install_npm() {
  mkdir "$1"
  cp "$pins"/package{,-lock}.json "$1"
  (cd "$1" && npm ci --no-audit --no-fund --loglevel=error)
  ln -s node_modules/.bin "$1/bin"
}

digest() { sha256sum <"$pins/$1" | cut -c 1-12; }

if [ "$1" = java ]; then
  use "jdk-$jdk" install_runtime "openjdk==$jdk" java javac
  export JAVA_HOME=$tools/jdk-$jdk/conda/lib/jvm
  exec "${@:2}"
fi

if [ "$python" != system ]; then
  use "python-$python" install_runtime "python==$python" python3
  use "node-$node" install_runtime "nodejs==$node" node npm
fi
use "uv-$uv" install_uv

if [ "$1" = --lock ]; then
  cd "$pins"
  uv pip compile --quiet --upgrade --no-annotate --python python3 --output-file requirements.txt \
    --custom-compile-command "clients/versions/run.sh --lock $libraries" requirements.in
  rm -f package-lock.json
  exec npm install --package-lock-only --omit-lockfile-registry-resolved --no-audit --no-fund
fi

modules=npm-$(digest package-lock.json)
use "pypi-$python-$(digest requirements.txt)" install_pypi
use "$modules" install_npm
export NODE_PATH=$tools/$modules/node_modules
export COORDD_TEST_VERSIONS=$libraries
exec "${@:2}"
