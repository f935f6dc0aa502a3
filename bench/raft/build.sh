#!/bin/sh
# Builds the benchmark into bin/raft. For each commit given, it also builds the benchmark against
# that commit's library: the system coordd@COMMIT.
set -eu
cd "$(dirname "$0")"
bin=$(cd ../.. && pwd)/bin/raft
mkdir -p "$bin"
go build -o "$bin/raftbench" .
# The path is part of the build cache's key, so a fixed path makes the next build fast.
src=$bin/.src
rm -rf "$src"
trap 'rm -rf "$src"' EXIT
for commit; do
	tree=$src/$commit
	mkdir -p "$tree" "$bin/$commit"
	git -C ../.. archive "$commit" | tar -x -C "$tree"
	rm -rf "$tree/bench/raft"
	mkdir -p "$tree/bench/raft"
	cp ./*.go go.mod go.sum "$tree/bench/raft"
	(cd "$tree/bench/raft" && go build -buildvcs=false -o "$bin/$commit/raftbench" .)
done
