#!/bin/sh
# Measures the figures of docs/benchmarks.md with the programs of build.sh.
#
#   measure.sh COMMIT [PART...]
#
# COMMIT is the release to compare with. Each part writes NAME.json and NAME.txt into $OUT (default:
# bin/peers/results). $ROUNDS sets the number of rounds, and $FLAGS overrides peerbench's flags.
# $CLIENT_BASELINE is another built commit for the part `clients`.
set -eu
bin=${PEERBENCH_BIN:-$(dirname "$0")/../../bin/peers}
out=${OUT:-$bin/results}
default_parts='headline external failover http clients frozen held sizes conditions reads memory'
other_parts='plain soak tenants'

usage() {
	echo "usage: measure.sh COMMIT [PART...]; default parts: $default_parts; other parts: $other_parts" >&2
	exit 2
}

# run NAME SYSTEMS CELLS [FLAG...] records a failure and continues.
run() {
	name=$1 systems=$2 cells=$3
	shift 3
	# shellcheck disable=SC2086 # FLAGS is a list of words.
	set -- -runs "${ROUNDS:-5}" -dur 1s -warm 500ms -start-at-leader -settle 5s -retries 1 -cell-timeout 3m \
		-systems "$systems" -cells "$cells" "$@" ${FLAGS-}
	rm -f "$out/$name.json" "$out/$name.failed"
	{
		echo "peerbench $*"
		"$bin/peerbench" "$@" -out "$out/$name.json" 2>&1 || touch "$out/$name.failed"
	} | tee "$out/$name.txt"
	if [ -e "$out/$name.failed" ]; then failed="$failed $name"; fi
}

# secure CELLS adds the condition to each cell.
secure() { echo "$1" | sed 's/,/+secure,/g; s/$/+secure/'; }

measure() {
	three=etcd,coordd@$old,coordd
	rates=lock/1,lock/64,lock/256,joined/256,handoff/16,get/64,id/1,id/64,unawaited/1,unawaited/64
	losses=sigterm/16,sigkill/16,sigstop/16
	case $1 in
	headline) run headline "$three,floor" "$(secure $rates)" ;;
	external) run external etcd,coordd,coordd-external lock/64+secure -dur 4s -warm 1s ;;
	failover) run failover "$three" "$(secure $losses)" ;;
	http)
		run http "etcd-http,coordd-http@$old,coordd-http,coordd" "$(secure lock/1,lock/64,get/1,maxhold/8)"
		;;
	clients)
		systems=$three
		[ "${CLIENT_BASELINE:-$old}" = "$old" ] || systems=etcd,coordd@$CLIENT_BASELINE,coordd@$old,coordd
		run clients "$systems" "$(secure python/1,python/16,asyncio/16,asyncio/256,js/1,js/16,js/256,drain/100)" \
			-warm 1s -dur 2s -hold 5s
		;;
	frozen) run frozen "$three" "$(secure frozen-follower/3,frozen-leader/3)" -attempt-timeout 500ms ;;
	# coordd collects its garbage once, within 20 s after a load. The idle time must start later.
	held) run held "$three" held/200000 -rest 21s -hold 10s -dur 2s ;;
	sizes) run sizes coordd "$(secure site/100,site/1000,site/5000)" -hold 30s ;;
	conditions) run conditions "$three,floor" lock/1+disk=10ms,lock/1+rtt=2ms,run/0,run/2000 -warm 200ms ;;
	reads)
		run lease-reads "coordd-nats,coordd-lease@$old,coordd-lease" get/1,get/1+rtt=2ms -warm 200ms -dur 500ms
		run follower-reads "coordd,coordd-any@$old,coordd-any" get/64,get/256
		;;
	memory) run memory "coordd@$old,coordd" memory/64 -runs 1 -load 45s ;;
	plain) run plain "$three" "$rates,$losses" ;;
	tenants) run tenants coordd,coordd-tenants lock/64+secure -dur 2s ;;
	soak) run soak coordd-http '' -runs 0 -soak 5m ;;
	esac
}

[ $# -gt 0 ] || usage
old=$1
shift
# shellcheck disable=SC2086 # The parts are a list of words.
[ $# -gt 0 ] || set -- $default_parts
for part; do
	case " $default_parts $other_parts " in *" $part "*) ;; *) usage ;; esac
done
mkdir -p "$out"
failed=
for part; do measure "$part"; done
echo "the results are in $out"
if [ -n "$failed" ]; then
	echo "these runs had failures:$failed" >&2
	exit 1
fi
