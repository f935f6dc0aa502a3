package sim

import "testing"

// TestSeedsWithShortLeases runs the first seeds with short rectangles and returned time, which TestSeeds reaches only in longer runs.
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
	for _, op := range []string{"short rectangle", "unused time returned", "returned time leased again"} {
		if total.Ops[op] == 0 {
			t.Errorf("%q never happened", op)
		}
	}
}
