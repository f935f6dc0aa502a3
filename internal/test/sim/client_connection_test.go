package sim

import "testing"

// TestSeedsWithIndividualServers runs the first seeds in which clients select their servers, which
// TestSeeds reaches only in longer runs.
func TestSeedsWithIndividualServers(t *testing.T) {
	t.Parallel()
	total := newReport()
	for i := range uint64(6) {
		opt := optionsOf(t, firstServerSeed+i*serverCycle, *flagPace)
		rep, err := Run(opt)
		if err != nil {
			t.Fatal(explain(t, opt, rep, err))
		}
		total.add(rep)
	}
	for _, op := range []string{"client left a server without a leader", "client's server closed the connection"} {
		if total.Ops[op] == 0 {
			t.Errorf("%q occurred in none of the seeds, want at least once", op)
		}
	}
}
