#!/bin/sh
# Builds the driver, etcd, nats-server and coordd into $PEERBENCH_BIN or bin/peers, and copies the
# scripts with the Python and JavaScript clients there. For each commit given, does the same with
# that commit's server and clients: the system coordd@COMMIT.
set -eu
cd "$(dirname "$0")"
bin=${PEERBENCH_BIN:-../../bin/peers}
mkdir -p "$bin"
bin=$(cd "$bin" && pwd)

# install_scripts TREE DIR puts the scripts and the clients of a source tree into DIR/scripts.
install_scripts() {
	rm -rf "$2/scripts"
	mkdir -p "$2/scripts/node_modules"
	cp scripts/worker.py scripts/worker.cjs "$2/scripts"
	cp -R "$1/clients/python/coordd" "$2/scripts"
	# Otherwise Node resolves "coordd" to the enclosing repository, whose package has that name.
	echo '{}' >"$2/scripts/package.json"
	cp -R "$1/clients/js" "$2/scripts/node_modules/coordd"
}

go build -o "$bin/peerbench" .
go build -o "$bin/etcd" ./cmd/etcdnode
(cd ../.. && go build -o "$bin/coordd" ./cmd/coordd)
(cd ../.. && go build -o "$bin/nats-server" github.com/nats-io/nats-server/v2)
install_scripts ../.. "$bin"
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
	ln -sf ../nats-server "$bin/$commit/nats-server"
	# The scripts need the clients of release 0.3.0 or later.
	[ ! -d "$tree/clients/python/coordd" ] || install_scripts "$tree" "$bin/$commit"
done
