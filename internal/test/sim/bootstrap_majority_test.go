package sim

import "testing"

func TestSeedsWithMajorityBootstrap(t *testing.T) {
	t.Parallel()
	total := runSeeds(t, FirstMajoritySeed, 10)
	for _, op := range majorityOps {
		if total.Ops[op] == 0 {
			t.Errorf("%q occurred in no seed, want at least one", op)
		}
	}
}
