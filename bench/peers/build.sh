#!/bin/sh
# Builds the driver, etcd and coordd into bin/peers. For each commit given, it also builds that
# commit's coordd and a driver with its client: the system coordd@COMMIT.
set -eu
cd "$(dirname "$0")"
bin=$(cd ../.. && pwd)/bin/peers
mkdir -p "$bin"
go build -o "$bin/peerbench" .
go build -o "$bin/etcd" ./cmd/etcdnode
(cd ../.. && go build -o "$bin/coordd" ./cmd/coordd)
# The path is part of the build cache's key, so a fixed path makes the next build fast.
src=$bin/.src
rm -rf "$src"
trap 'rm -rf "$src"' EXIT
for commit; do
	tree=$src/$commit
	mkdir -p "$tree" "$bin/$commit"
	git -C ../.. archive "$commit" | tar -x -C "$tree"
	rm -rf "$tree/bench/peers"
	mkdir -p "$tree/bench/peers"
	cp ./*.go go.mod go.sum "$tree/bench/peers"
	grep -rq WithFollowerReads "$tree/pkg/client" || rm "$tree/bench/peers/sys_coordd_any.go"
	(cd "$tree/bench/peers" && go build -buildvcs=false -o "$bin/$commit/peerbench" .)
	(cd "$tree" && go build -buildvcs=false -o "$bin/$commit/coordd" ./cmd/coordd)
done
