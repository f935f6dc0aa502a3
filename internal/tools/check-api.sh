#!/usr/bin/env bash
# check-api.sh COMMIT... fails if a public Go module of a COMMIT is gone from the working tree, or has
# an incompatible change. The public modules are the root and those below pkg/. $APIDIFF is the path
# of golang.org/x/exp/cmd/apidiff.
set -euo pipefail
cd "$(git rev-parse --show-toplevel)"
: "${1:?usage: check-api.sh COMMIT...}"
go=${GO:-go}
apidiff=${APIDIFF:-apidiff}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# -trimpath keeps the temporary directory out of the build cache's keys. The upgrade tests build the
# releases with the same settings, and reuse the compiled packages.
export CGO_ENABLED=0 GOWORK=off GOFLAGS="${GOFLAGS-} -trimpath -buildvcs=false"

# export_source COMMIT replaces $tmp/source with the files of the commit.
export_source() {
  if ! git cat-file -e "$1^{commit}"; then
    echo "commit $1 is not in the history; a shallow clone needs \`git fetch --unshallow\`" >&2
    exit 1
  fi
  rm -rf "$tmp/source"
  mkdir "$tmp/source"
  git archive "$1" | tar -x -C "$tmp/source"

  # client-go takes minutes to compile, so both sides use the working tree's version.
  local kubelock=pkg/client/kubelock
  if [ -d "$tmp/source/$kubelock" ] && [ -f $kubelock/go.mod ]; then
    cp $kubelock/go.mod $kubelock/go.sum "$tmp/source/$kubelock"
    "$go" list -C "$tmp/source/$kubelock" -mod=mod -deps ./... >/dev/null # adds what only COMMIT imports
  fi
}

# export_api DIR FILE writes the API of the module in DIR. A module that does not compile is an
# error here, because apidiff would only omit the broken packages.
export_api() (
  cd "$1" &&
    "$go" list -export ./... >/dev/null &&
    "$apidiff" -m -w "$2" "$("$go" list -m)"
)

# compare DIR prints the incompatible changes of a module.
compare() {
  local new=$tmp/new-${1//\//-}
  export_api "$tmp/source/$1" "$tmp/old" || return
  [ -f "$new" ] || export_api "$1" "$new" || return
  # apidiff names each internal package that it ignores.
  "$apidiff" -m -incompatible "$tmp/old" "$new" 2>&1 | sed '/^Ignoring internal package /d'
}

status=0
for released; do
  export_source "$released"
  for file in $(git ls-tree -r --name-only "$released" | grep -E '^(pkg/.*/)?go\.mod$'); do
    dir=$(dirname "$file")
    if ! [ -f "$file" ]; then
      echo "$dir: the module of $released was removed"
      status=1
    elif ! changes=$(compare "$dir"); then
      printf '%s: failed to compare with %s\n%s\n' "$dir" "$released" "$changes"
      status=1
    elif [ -n "$changes" ]; then
      printf '%s: incompatible with %s\n%s\n' "$dir" "$released" "$changes"
      status=1
    else
      echo "$dir: compatible with $released"
    fi
  done
done
exit $status
