package sim

import "testing"

// TestSeedsWithShardGroups runs one seed per scenario of the range that TestSeeds reaches with
// -sim.seed=9000000.
func TestSeedsWithShardGroups(t *testing.T) {
	t.Parallel()
	total := runSeeds(t, FirstShardSeed, uint64(len(shardScenarios)))
	for _, scenario := range shardScenarios {
		if got := total.Ops["shards: "+scenario.name]; got != 1 {
			t.Errorf("the seeds ran the scenario %q %d times, want once", scenario.name, got)
		}
	}
}

func demandShardCoverage(t *testing.T, total *Report) {
	t.Helper()
	for _, f := range shardFaults {
		if total.Faults[f.name] == 0 {
			t.Errorf("the seeds injected no %q, want at least one", f.name)
		}
	}
	for _, op := range []string{
		"call abandoned", "count rejected", "duplicate rejected", "report unsupported",
		"0.3.0 worker exits after panic", "0.3.0 worker exits after count mismatch",
	} {
		if total.Ops["shards: "+op] == 0 {
			t.Errorf("the seeds produced no %q, want at least one", op)
		}
	}
}
