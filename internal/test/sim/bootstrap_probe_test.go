package sim

import "testing"

// TestSeedsWithJoinAddresses runs a few seeds of the range that TestSeeds reaches with
// -sim.seed=7000000.
func TestSeedsWithJoinAddresses(t *testing.T) {
	t.Parallel()
	total := runSeeds(t, FirstJoinSeed, 10)
	for _, op := range joinOps {
		if total.Ops[op] == 0 {
			t.Errorf("%q occurred in no seed, want at least one", op)
		}
	}
}
