package explorer

import (
	"flag"
	"io"
	"os"
	"strings"
	"testing"
)

const defaultSeeds = 1500

var (
	firstSeed   = flag.Uint64("explorer.seed", 1, "the first seed")
	seedCount   = flag.Uint64("explorer.seeds", defaultSeeds, "the number of seeds")
	maxFailures = flag.Int("explorer.failures", 1, "stop after this number of failed seeds")
	printTrace  = flag.Bool("explorer.trace", false, "print every event")
)

// explore runs a seed, and reports a violation with the command that replays it.
func explore(t *testing.T, seed uint64) Result {
	t.Helper()
	var trace io.Writer
	if *printTrace {
		trace = os.Stdout
	}
	result := Run(seed, trace)
	if result.Err != nil {
		t.Errorf("%v\nreplay: go test ./internal/test/explorer -run '^TestSeeds$' "+
			"-explorer.seed=%d -explorer.seeds=1 -explorer.trace", result.Err, seed)
	}
	return result
}

func TestSeeds(t *testing.T) {
	t.Parallel()
	events := map[string]int{}
	failures := 0
	for i := uint64(0); i < *seedCount && failures < *maxFailures; i++ {
		result := explore(t, *firstSeed+i)
		if result.Err != nil {
			failures++
		}
		for name, count := range result.Events {
			events[name] += count
		}
	}
	t.Logf("events: %v", events)
	if t.Failed() || *seedCount < defaultSeeds {
		return
	}
	for _, name := range []string{
		"election", "transfer", "membership change", "truncation", "compaction", "snapshot installation", "fetch",
		"read", "lease", "lost entries", "wipe",
		"failover drill", "stuck disk drill", "rejoin drill", "transfer drill", "removal drill",
	} {
		if want := int(*seedCount / 50); events[name] < want {
			t.Errorf("%d seeds had the event %q %d times, want at least %d", *seedCount, name, events[name], want)
		}
	}
}

func TestSeedsThatOnceFailed(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{
		627, 4092, // a voter of the first leader was uninitialized after a restart
		1564, 6930, // a removal left a quorum that needed an unrecorded voter
		5000190337, 5000211805, // a second first configuration replaced the one that recorded a voter
		28369034005, // the rejection of an earlier term's heartbeat confirmed a read
	} {
		explore(t, seed)
	}
}

func TestRunIsDeterministic(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		var first, second strings.Builder
		Run(seed, &first)
		Run(seed, &second)
		if first.String() != second.String() {
			t.Errorf("two runs of seed %d wrote different traces, want the same", seed)
		}
	}
}
