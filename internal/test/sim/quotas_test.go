package sim

import "testing"

func TestSeedsWithQuotas(t *testing.T) {
	t.Parallel()
	total := runSeeds(t, FirstQuotaSeed, 4)
	for _, op := range quotaOps {
		if total.Ops[op] == 0 {
			t.Errorf("%q occurred in no seed, want at least one", op)
		}
	}
}
