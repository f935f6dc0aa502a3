#!/bin/sh
# Compares the Java client with Curator on ZooKeeper. README.md describes the method.
#
#   java.sh build|quick|full [FLAG...]
#
# Each mode builds the driver, coordd and the JARs into $PEERBENCH_BIN or bin/peers. quick and full
# then write java-MODE.json and java-MODE.txt into $OUT (default: results in that directory). The
# flags override those of the mode.
set -eu
mode=${1-}
case $mode in
build) flags= ;;
quick) flags='-jit 30s -runs 3 -warm 200ms -dur 1s -retries 0' ;;
full) flags='-jit 90s -runs 7 -warm 500ms -dur 2500ms -retries 1' ;;
*)
	echo 'usage: java.sh build|quick|full [FLAG...]' >&2
	exit 2
	;;
esac
shift
src=$(dirname "$0")
bin=${PEERBENCH_BIN:-$src/../../bin/peers}
mkdir -p "$bin"
bin=$(cd "$bin" && pwd)

go build -C "$src" -o "$bin/peerbench" .
go build -C "$src/../.." -o "$bin/coordd" ./cmd/coordd
rm -rf "$bin/jars"
mvn --batch-mode --quiet --file "$src/java/pom.xml" -Dmaven.test.skip -Dpeerbench.jars="$bin/jars" package
[ "$mode" != build ] || exit 0

out=${OUT:-$bin/results}/java-$mode
mkdir -p "$(dirname "$out")"
rm -f "$out.json" "$out.failed"
# shellcheck disable=SC2086 # The flags are a list of words.
set -- -systems zookeeper,coordd -cells java/1+secure,java/64+secure,java-handoff/16+secure \
	-keep -settle 5s -cell-timeout 5m $flags "$@"
{
	echo "peerbench $*"
	"$bin/peerbench" "$@" -out "$out.json" 2>&1 || touch "$out.failed"
} | tee "$out.txt"
[ ! -e "$out.failed" ]
