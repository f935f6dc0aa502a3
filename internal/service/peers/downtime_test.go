package peers

import (
	"testing"
	"time"
)

func TestSightingsReachNodeThatStartedLater(t *testing.T) {
	t.Parallel()
	at := func(seconds int) time.Time { return time.Unix(int64(1000+seconds), 0) }
	expect := func(s *sightings, name string, want sighting) {
		t.Helper()
		if got := s.lastSeen(name); got != want {
			t.Errorf("%s: got %v, want %v", name, got, want)
		}
	}
	old, late := newSightings(), newSightings()
	old.track([]string{"late", "failed", "absent"}, at(0))
	old.recordResponse("failed", nil, at(10))
	if got := old.report(at(1), 2*time.Second); len(got) > 0 {
		t.Errorf("reported before the limit: %q", got)
	}
	late.track([]string{"old", "failed", "absent"}, at(50))
	expect(late, "failed", sighting{at: at(50)})

	late.recordResponse("old", append(old.report(at(60), time.Second), "malformed"), at(60))
	old.recordResponse("late", late.report(at(60), time.Second), at(60))
	for _, s := range []*sightings{old, late} {
		expect(s, "failed", sighting{at(10), true})
		expect(s, "absent", sighting{at: at(0)})
	}

	// A second failure replaces the first, and a removed member is forgotten.
	late.recordResponse("failed", nil, at(70))
	late.recordResponse("old", old.report(at(80), time.Second), at(80))
	expect(late, "failed", sighting{at(70), true})
	late.track([]string{"old"}, at(90))
	late.recordResponse("failed", nil, at(91))
	expect(late, "failed", sighting{})
}
