#!/usr/bin/env bash
# test-newest.sh ARG... runs `go test ARG...` in the current module with the newest versions of its
# host libraries. The module's go.mod requires the oldest supported versions, and does not change.
set -euo pipefail
go=${GO:-go}

# The newest releases that build with the project's Go version. docs/reference/adapters.md lists them too.
newest=(
  github.com/go-co-op/gocron/v2@v2.23.2
  github.com/go-sql-driver/mysql@v1.11.0
  github.com/jackc/pgx/v5@v5.14.1
  github.com/mattn/go-sqlite3@v1.14.58
  github.com/pressly/goose/v3@v3.30.2
  github.com/redis/go-redis/v9@v9.24.1
  go.opentelemetry.io/otel@v1.48.0
  go.opentelemetry.io/otel/sdk@v1.48.0
  go.opentelemetry.io/otel/sdk/metric@v1.48.0
  k8s.io/client-go@v0.38.0
  sigs.k8s.io/controller-runtime@v0.25.3
)

hosts=()
for host in "${newest[@]}"; do
  if grep -qF "${host%@*} v" go.mod; then hosts+=("$host"); fi
done
if [ ${#hosts[@]} = 0 ]; then
  echo "$PWD/go.mod requires no host library that $0 lists" >&2
  exit 1
fi

tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
cp go.mod go.sum "$tmp"
"$go" get -modfile="$tmp/go.mod" "${hosts[@]}"
echo "testing with ${hosts[*]}"
"$go" test -mod=mod -modfile="$tmp/go.mod" "$@"
