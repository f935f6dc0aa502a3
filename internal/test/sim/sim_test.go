package sim

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

var (
	flagSeed    = flag.Uint64("sim.seed", 1, "the first seed")
	flagSeeds   = flag.Uint64("sim.seeds", 30, "number of seeds")
	flagPace    = flag.String("sim.pace", "storm", "storm, or long: an hour of sparse faults")
	flagNodes   = flag.Int("sim.nodes", 0, "number of bootstrap members; 0 derives it from the seed")
	flagFor     = flag.Duration("sim.for", 0, "virtual time with faults; 0 uses the pace's default")
	flagOnly    = flag.String("sim.only", "", "execute only these decisions, such as f3,o1-2,c7")
	flagSkip    = flag.String("sim.skip", "", "omit these decisions")
	flagSame    = flag.Uint64("sim.same", 4, "number of seeds that run twice to check determinism")
	flagShrink  = flag.Duration("sim.shrink", time.Minute, "time limit for shrinking a failing run; 0 disables shrinking")
	flagMinutes = flag.Float64("sim.minutes", 0, "duration of TestLong, in minutes")
	flagTrace   = flag.Bool("sim.trace", false, "print every event")
)

// TestSeeds runs many seeds with clusters of one, three and five members.
func TestSeeds(t *testing.T) {
	t.Parallel()
	runSeeds(t, *flagSeed, *flagSeeds)
}

// TestSeedsWithHTTPCallers runs a few seeds of the range that TestSeeds reaches with
// -sim.seed=1000000.
func TestSeedsWithHTTPCallers(t *testing.T) {
	t.Parallel()
	runSeeds(t, FirstHTTPSeed, 10)
}

// TestSeedsWithForgottenResults runs a few seeds whose HTTP callers send Idempotency-Release.
func TestSeedsWithForgottenResults(t *testing.T) {
	t.Parallel()
	if total := runSeeds(t, FirstHTTPSeed+firstForgetSeed, 4); total.Ops["HTTP: result forgotten"] == 0 {
		t.Error("no release dropped a retained result")
	}
}

// TestSeedsWithWorkQueues runs a few seeds whose leaders admit commands by their cost.
func TestSeedsWithWorkQueues(t *testing.T) {
	t.Parallel()
	total := runSeeds(t, firstWorkQueueSeed, 6)
	for _, op := range []string{"command waited in the work queue", "command overtook another tenant"} {
		if total.Ops[op] == 0 {
			t.Errorf("the seeds produced no %q, want at least one", op)
		}
	}
}

// TestSeedsWithOldNodes runs a few seeds of the range that TestSeeds reaches with
// -sim.seed=3000000.
func TestSeedsWithOldNodes(t *testing.T) {
	t.Parallel()
	runSeeds(t, FirstVersionSeed, 6)
}

// TestSeedsWithUpgrades runs a few seeds of the range that TestSeeds reaches with
// -sim.seed=13000000.
func TestSeedsWithUpgrades(t *testing.T) {
	t.Parallel()
	if total := runSeeds(t, FirstUpgradeSeed, 4); total.Ops["run ended finished"] == 0 {
		t.Error("no run finished its upgrade, want at least one")
	}
}

// TestSeedsWithLeaseReads runs a few seeds of the range that TestSeeds reaches with
// -sim.seed=4000000.
func TestSeedsWithLeaseReads(t *testing.T) {
	t.Parallel()
	if total := runSeeds(t, FirstLeaseSeed, 4); total.Ops["client read under a lease"] == 0 {
		t.Error("no client read under a lease")
	}
}

// TestSeedsWithGrayFailures runs a few seeds of the range that TestSeeds reaches with
// -sim.seed=5000000.
func TestSeedsWithGrayFailures(t *testing.T) {
	t.Parallel()
	runSeeds(t, FirstGraySeed, 4)
}

// TestSeedsWithScheduledJobs runs a few seeds of the range that TestSeeds reaches with
// -sim.seed=8000000.
func TestSeedsWithScheduledJobs(t *testing.T) {
	t.Parallel()
	total := runSeeds(t, FirstScheduleSeed, 6)
	for _, op := range []string{"attempt completed", "attempt failed", "waiter skipped a run", "run kept its first key"} {
		if total.Ops[op] == 0 {
			t.Errorf("the seeds produced no %q, want at least one", op)
		}
	}
}

// TestSeedsThatOnceFailed replays what the explore group of .ci/run has found.
func TestSeedsThatOnceFailed(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{
		134649, 4134839, // a handover while a reentrant acquire was in flight
		134808, 1134756, 1134824, // a suspended node that another fault thawed or restarted
		11000036, // a gateway that was suspended during a request with max_hold
		842657,   // an operator that wiped a healthy member that a stale leader listed as lost
		1842537,  // a clock beyond the drift bound during a request with max_hold
		602419,   // a hypervisor pause that was shorter than the drift allowance of a max-hold
		11602134, // a leader lost while a needed voter had not received its own record
		13710386, // an old copy that formed a quorum with a removed member
	} {
		opt := optionsOf(t, seed, *flagPace)
		if rep, err := Run(opt); err != nil {
			t.Error(explain(t, opt, rep, err))
		}
	}
}

func runSeeds(t *testing.T, first, count uint64) Report {
	var (
		mu     sync.Mutex
		total  = newReport()
		next   atomic.Uint64
		failed atomic.Bool
		wg     sync.WaitGroup
		used   = cpu(t)
	)
	for range runtime.GOMAXPROCS(0) {
		wg.Add(1)
		go func() {
			defer wg.Done()
			for !failed.Load() {
				i := next.Add(1) - 1
				if i >= count {
					return
				}
				opt := optionsOf(t, first+i, *flagPace)
				rep, err := Run(opt)
				if err != nil && failed.CompareAndSwap(false, true) {
					t.Error(explain(t, opt, rep, err))
				}
				mu.Lock()
				total.add(rep)
				mu.Unlock()
			}
		}()
	}
	wg.Wait()
	t.Logf("%d seeds", count)
	logReport(t, &total, cpu(t)-used)
	// The rarest faults occur once in 200 seeds, so a short range of new seeds can miss them by
	// chance. The ranges that CI runs on every change start a million and always give the same result.
	fixed := first%FirstHTTPSeed < 10_000
	if (fixed && count >= 300 || count >= 2000) && !failed.Load() {
		demandAll(t, &total, first, count)
	}
	return total
}

// demandAll checks that every kind of fault, operation and outcome has occurred.
func demandAll(t *testing.T, total *Report, first, count uint64) {
	t.Helper()
	if isShardSeed(first) {
		demandShardCoverage(t, total)
		return
	}
	if isShardStateSeed(first) {
		demandShardStateCoverage(t, total)
		return
	}
	if isGraySeed(first) {
		for _, f := range grayFailureKinds {
			if total.Faults[f.name] == 0 {
				t.Errorf("the gray failure %q never happened", f.name)
			}
		}
		return
	}
	for _, k := range FaultKinds() {
		// Some faults need commands that old nodes block. Many majority seeds end early.
		hasOldNodes := isVersionSeed(first) || isUpgradeSeed(first)
		if total.Faults[k] == 0 && !hasOldNodes && !isScheduleSeed(first) && !isMajoritySeed(first) {
			t.Errorf("the fault %q never happened", k)
		}
	}
	ops, least := slices.Concat(opKinds, clientOps), uint64(1000) // some are rare
	if first/FirstHTTPSeed == 1 {
		ops, least = httpOps, 0
	} else if isVersionSeed(first) {
		ops, least = versionOps, 0
	} else if isUpgradeSeed(first) {
		ops = upgradeOps
		least = 0
	} else if isLeaseSeed(first) {
		ops, least = leaseOps, 0
	} else if isJoinSeed(first) {
		ops, least = joinOps, 0
	} else if isMajoritySeed(first) {
		ops = majorityOps
		least = 0
	} else if isQuotaSeed(first) {
		ops = quotaOps
		least = 0
	} else if isScheduleSeed(first) {
		ops = scheduleOps
		least = 0
	}
	for _, k := range ops {
		if count >= least && total.Ops[k] == 0 {
			t.Errorf("%q never happened", k)
		}
	}
	if total.Acked == 0 || total.Reads == 0 {
		t.Errorf("too little coverage: %d acknowledged proposals and %d reads", total.Acked, total.Reads)
	}
}

// explain shrinks a failing run and adds the smallest reproduction to its error.
func explain(t *testing.T, opt Options, rep Report, err error) error {
	v, ok := err.(*Violation)
	if !ok || *flagShrink == 0 {
		return err
	}
	end := time.Now().Add(*flagShrink)
	s := Shrink(opt, v, rep, func() bool { return time.Now().After(end) })
	return fmt.Errorf("%w\nafter %d shrinking runs, %d decisions remain: %v\nsmallest: %s",
		err, s.Runs, len(s.Kept), s.Violation.What, command(s.Args()))
}

func newReport() Report { return Report{Faults: map[string]int{}, Ops: map[string]int{}} }

func logCounts(t *testing.T, what string, counts map[string]int) {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(counts)) {
		fmt.Fprintf(&b, "\n%7d × %s", counts[k], k)
	}
	t.Logf("%s:%s", what, b.String())
}

// optionsOf returns the options for a seed, with one, three or five initial members.
func optionsOf(t *testing.T, seed uint64, pace string) Options {
	opt := Options{Seed: seed, Nodes: 3, For: 8 * time.Second, Heal: 6 * time.Second}
	switch {
	case seed%3 == 0:
		opt.Nodes = 5
	case seed%10 == 1:
		opt.Nodes = 1
	}
	if pace == Long.Name {
		opt.Pace, opt.For = Long, 0
	}
	if *flagNodes > 0 {
		opt.Nodes = *flagNodes
	}
	if *flagFor > 0 {
		opt.For = *flagFor
	}
	var err error
	if opt.Keep, err = Schedule(*flagOnly, *flagSkip); err != nil {
		t.Fatal(err)
	}
	opt.History = linearizable
	if *flagTrace {
		opt.Trace = func(line string) { t.Log(line) }
	}
	return opt
}

func (r *Report) add(o Report) {
	r.Events += o.Events
	r.Virtual += o.Virtual
	r.Proposals += o.Proposals
	r.Acked += o.Acked
	r.Reads += o.Reads
	r.Leaders += o.Leaders
	r.Entries += o.Entries
	r.ClientOps += o.ClientOps
	r.Sealed += o.Sealed
	r.Datagrams += o.Datagrams
	r.Windows += o.Windows
	r.WindowOps += o.WindowOps
	r.Counting += o.Counting
	for k, n := range o.Faults {
		r.Faults[k] += n
	}
	for k, n := range o.Ops {
		r.Ops[k] += n
	}
}

// TestSeedIsDeterministic checks that a seed always produces the same run.
func TestSeedIsDeterministic(t *testing.T) {
	t.Parallel()
	seen := map[uint64]uint64{}
	for seed := *flagSeed; seed < *flagSeed+*flagSame; seed++ {
		opt := optionsOf(t, seed, *flagPace)
		a, errA := Run(opt)
		b, errB := Run(opt)
		if errA != nil || errB != nil {
			t.Fatal(errors.Join(errA, errB))
		}
		if a.Hash != b.Hash || a.Events != b.Events {
			t.Errorf("seed %d: %d events with hash %x, then %d with %x", opt.Seed, a.Events, a.Hash, b.Events, b.Hash)
		}
		if other, known := seen[a.Hash]; known {
			t.Errorf("seeds %d and %d produced the same run", other, seed)
		}
		seen[a.Hash] = seed
	}
	t.Logf("%d seeds ran twice", len(seen))
}

// TestSeedsWithShortLeases runs the first seeds with short rectangles and returned time, which
// TestSeeds reaches only in longer runs.
func TestSeedsWithShortLeases(t *testing.T) {
	t.Parallel()
	total := newReport()
	for i := range uint64(3) {
		opt := optionsOf(t, firstShortLeaseSeed+i*shortLeaseCycle, *flagPace)
		rep, err := Run(opt)
		if err != nil {
			t.Fatal(explain(t, opt, rep, err))
		}
		total.add(rep)
	}
	for _, op := range []string{"short worker window", "unused time returned", "returned time leased again"} {
		if total.Ops[op] == 0 {
			t.Errorf("%q never happened", op)
		}
	}
}

// TestSeedsWithStretchedTimeouts runs the first seeds in which members stretch their timeouts.
func TestSeedsWithStretchedTimeouts(t *testing.T) {
	t.Parallel()
	for seed := uint64(firstStretchSeed + 4); seed < firstStretchSeed+50; seed += 5 {
		opt := optionsOf(t, seed, *flagPace)
		rep, err := Run(opt)
		if err != nil {
			t.Fatal(explain(t, opt, rep, err))
		}
		if rep.Faults["stretched timeouts"] > 0 {
			return
		}
	}
	t.Error("no member stretched its timeouts")
}

// TestSeedsWithDisconnects runs the first seeds in which transports report closed connections,
// which TestSeeds reaches only in longer runs.
func TestSeedsWithDisconnects(t *testing.T) {
	t.Parallel()
	const first = firstDisconnectSeed
	for _, seed := range []uint64{first, first + 2, first + 4, FirstHTTPSeed + first, FirstVersionSeed + first} {
		opt := optionsOf(t, seed, *flagPace)
		rep, err := Run(opt)
		if err != nil {
			t.Fatal(explain(t, opt, rep, err))
		}
		if seed == first && rep.Ops["leader reported as disconnected"] == 0 {
			t.Error("no leader was reported as disconnected")
		}
	}
}
