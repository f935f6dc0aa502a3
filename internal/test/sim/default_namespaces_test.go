package sim

import "testing"

func TestSeedsWithUserEdits(t *testing.T) {
	t.Parallel()
	total := runSeeds(t, FirstUsersSeed, 12)
	for _, op := range usersOps {
		if total.Ops[op] == 0 {
			t.Errorf("%q occurred in no seed, want at least one", op)
		}
	}
}
