package bootstrap

import "testing"

func TestDecideProceedsOnlyWithoutUnknownResults(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		round Round
		want  Decision
	}{
		"no addresses":           {Round{PeersResponded: true}, Proceed},
		"all absent":             {Round{PeersResponded: true, Results: []Result{Absent, Absent}}, Proceed},
		"one unknown":            {Round{PeersResponded: true, Results: []Result{Absent, Unknown}}, Wait},
		"a result is not set":    {Round{PeersResponded: true, Results: make([]Result, 1)}, Wait},
		"discovery failed":       {Round{PeersResponded: true, DiscoveryFailed: true, Results: []Result{Absent}}, Wait},
		"a peer is missing":      {Round{Results: []Result{Absent}}, Wait},
		"found despite failures": {Round{DiscoveryFailed: true, Results: []Result{Unknown, Exists}}, Join},
	} {
		if got := test.round.Decide(); got != test.want {
			t.Errorf("%s: Decide returned %d, want %d", name, got, test.want)
		}
	}
}
