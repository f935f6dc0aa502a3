#!/usr/bin/env bash
# check-api.sh COMMIT... fails if a public Go module of a COMMIT is gone from the working tree, or has
# an incompatible change. The public modules are the root and those below pkg/. $APICHECK is the path
# of tools/apicheck.
set -euo pipefail
cd "$(git rev-parse --show-toplevel)"
: "${1:?usage: check-api.sh COMMIT...}"
apicheck=${APICHECK:-apicheck}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

export CGO_ENABLED=0 GOWORK=off

# export_source COMMIT replaces $tmp/source with the files of the commit.
export_source() {
  if ! git cat-file -e "$1^{commit}"; then
    echo "commit $1 is not in the history; a shallow clone needs \`git fetch --unshallow\`" >&2
    exit 1
  fi
  rm -rf "$tmp/source"
  mkdir "$tmp/source"
  git archive "$1" | tar -x -C "$tmp/source"
}

status=0
for released; do
  export_source "$released"
  for file in $(git ls-tree -r --name-only "$released" | grep -E '^(pkg/.*/)?go\.mod$'); do
    dir=$(dirname "$file")
    if ! [ -f "$file" ]; then
      echo "$dir: the module of $released was removed"
      status=1
    elif ! changes=$("$apicheck" "$tmp/source/$dir" "$dir"); then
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
