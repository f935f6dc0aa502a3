#!/usr/bin/env bash
# Maintains the version of coordd that the modules in pkg/client/*/ require. In a clone, their
# `replace` directives hide that version; `go get` ignores the directives and uses it.
#
#   client-version.sh set               require HEAD in every module
#   client-version.sh check [NAME...]   check every module, but do not compile the named ones
#
# $COMPILE replaces `go build` with another command that reports type errors.
set -euo pipefail
cd "$(git rev-parse --show-toplevel)"
go=${GO:-go}
compile=${COMPILE:-$go build}
root=$("$go" list -m)

time_of() { TZ=UTC git log -1 --format=%cd --date=format-local:%Y%m%d%H%M%S "$1"; }

# version_of COMMIT prints the version that the go command gives the commit.
version_of() {
  local tag stamp
  stamp=$(time_of "$1")-$(git rev-parse "$1" | cut -c1-12)
  tag=$(git tag --merged "$1" --sort=version:refname | grep -E '^v[01]\.[0-9]+\.[0-9]+$' | tail -1) || true
  if [ -z "$tag" ]; then
    echo "v0.0.0-$stamp"
  elif [ "$(git rev-parse "$tag^{commit}")" = "$(git rev-parse "$1")" ]; then
    echo "$tag"
  else
    echo "${tag%.*}.$((${tag##*.} + 1))-0.$stamp"
  fi
}

# reject REASON reports a problem with the current module.
reject() {
  echo "$dir requires $root $version, $1. Run \`make set-client-version\` on main." >&2
  status=1
}

# check_history succeeds if the required commit has the client that the module was last changed
# against. Unlike a build, this rule also covers a dependency on new behavior.
check_history() {
  local changed
  if ! commit=$(git rev-parse -q --verify "${version##*-}^{commit}") || ! git merge-base --is-ancestor "$commit" HEAD; then
    reject "which is not in the history of HEAD (a shallow clone needs \`git fetch --unshallow\`)"
    return 1
  fi
  # A later tag can change the prefix, but the go command checks the commit's time.
  if [[ $version == *-* && $version != *[-.]$(time_of "$commit")-* ]]; then
    reject "but that commit's version is $(version_of "$commit")"
    return 1
  fi
  changed=$(git log -1 --format=%h -- "$dir/*.go" ':!*_test.go')
  if [ -n "$changed" ] && ! git merge-base --is-ancestor "$changed" "$commit" &&
    ! git diff --quiet "$commit" "$changed" -- "${client[@]}" ':!*_test.go'; then
    reject "but commit $changed changed the module against a newer client"
    return 1
  fi
}

# check_build compiles the module against the required commit instead of the working tree.
check_build() {
  if ! [ -d "$tmp/$commit" ]; then
    mkdir "$tmp/$commit"
    git archive "$commit" | tar -x -C "$tmp/$commit"
  fi
  cp "$dir/go.mod" "$tmp/go.mod"
  cat "$dir/go.sum" "$tmp/$commit/go.sum" >"$tmp/go.sum"
  "$go" mod edit -replace "$root=$tmp/$commit" "$tmp/go.mod"
  (cd "$dir" && CGO_ENABLED=0 GOWORK=off GOFLAGS="${GOFLAGS-} -mod=mod -modfile=$tmp/go.mod" $compile ./...) ||
    reject "and does not build against it"
}

case ${1-} in
set)
  version=$(version_of HEAD)
  # The operator requires kubelock, and does not build with a lower version than kubelock's.
  for file in pkg/client/*/go.mod $(git ls-files examples/operator/go.mod); do
    "$go" mod edit -require "$root@$version" "$file"
    echo "$file: $version"
  done
  ;;
check)
  tmp=$(mktemp -d)
  trap 'rm -rf "$tmp"' EXIT
  packages=$("$go" list -deps -f '{{if and .Module .Module.Main}}{{.ImportPath}}{{end}}' ./pkg/client ./pkg/client/fence)
  client=()
  for package in $packages; do client+=(":(glob)${package#"$root"/}/*.go"); done
  status=0
  for file in pkg/client/*/go.mod; do
    dir=${file%/go.mod}
    version=$("$go" mod edit -json "$file" | grep -A1 -F "\"Path\": \"$root\"," | sed -n 's/.*"Version": "\(.*\)".*/\1/p' | head -1)
    if check_history && [[ " ${*:2} " != *" ${dir##*/} "* ]]; then check_build; fi
  done
  exit $status
  ;;
*)
  echo "usage: $0 set | check [NAME...]" >&2
  exit 2
  ;;
esac
