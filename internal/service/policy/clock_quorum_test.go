package policy

import (
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/idgen"
)

// gapAfter returns the ClockGap of a leader that was elected ten seconds ago, after an outage.
func gapAfter(outage time.Duration, voters int) ClockGap {
	const wall, running = int64(1767225600e9), int64(5 * time.Hour)
	elected := idgen.Moment{Now: 1 + running, Wall: wall + running + int64(outage)}
	return ClockGap{
		Recorded: idgen.Clock{Wall: wall, At: 1},
		Elected:  elected,
		Now:      idgen.Moment{Now: elected.Now + 10e9, Wall: elected.Wall + 10e9},
		Voters:   voters,
	}
}

func TestClockGapNeedsQuorumOnlyAfterOutage(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for _, c := range []struct {
		name   string
		outage time.Duration
		voters int
		change func(*ClockGap)
		want   bool
	}{
		{"no outage", 0, 3, nil, false},
		{"short outage", 30 * time.Minute, 3, nil, false},
		{"outage that leaves little margin", 31 * time.Minute, 3, nil, true},
		{"outage of a year", 365 * day, 3, nil, true},
		{"clock behind", -3 * time.Hour, 3, nil, false},
		{"single voter after a week", 7 * day, 1, nil, true},
		{"single voter after eight days", 8 * day, 1, nil, false},
		{"no recorded clock", day, 3, func(g *ClockGap) { g.Recorded = idgen.Clock{} }, false},
		{"restored cluster", day, 3, func(g *ClockGap) { g.Restored = true }, false},
		{"forward jump during the term", 0, 3, func(g *ClockGap) { g.Now.Wall += int64(day) }, false},
		{"backward correction during the term", day, 3, func(g *ClockGap) { g.Now.Wall -= int64(time.Hour) }, true},
	} {
		g := gapAfter(c.outage, c.voters)
		if c.change != nil {
			c.change(&g)
		}
		if got := g.NeedsQuorum(); got != c.want {
			t.Errorf("%s: NeedsQuorum() = %v, want %v", c.name, got, c.want)
		}
	}
}

func TestClockGapIsConfirmedOnlyByQuorum(t *testing.T) {
	t.Parallel()
	const far = time.Minute + 1
	for _, c := range []struct {
		voters  int
		offsets []time.Duration
		want    bool
	}{
		{1, []time.Duration{0}, true},
		{2, []time.Duration{0}, false},
		{3, []time.Duration{0}, false},
		{3, []time.Duration{0, time.Minute}, true},
		{3, []time.Duration{0, -time.Minute, far}, true},
		{3, []time.Duration{0, far, -far}, false},
		{5, []time.Duration{0, 0, far, far}, false},
		{5, []time.Duration{0, 0, 0}, true},
	} {
		g := gapAfter(3*time.Hour, c.voters)
		var walls []int64
		for _, d := range c.offsets {
			walls = append(walls, g.Now.Wall+int64(d))
		}
		if got := g.Confirmed(walls); got != c.want {
			t.Errorf("Confirmed with offsets %v of %d voters = %v, want %v", c.offsets, c.voters, got, c.want)
		}
	}
}

func TestLeaderClockIsOutvotedOnlyByQuorum(t *testing.T) {
	t.Parallel()
	const far = time.Hour
	for _, c := range []struct {
		voters  int
		offsets []time.Duration // the last one is the candidate's
		want    bool
	}{
		{3, []time.Duration{0, far, far}, true},
		{3, []time.Duration{0, -far, -far}, true},
		{3, []time.Duration{0, far}, false},
		{3, []time.Duration{0, -far, far}, false},
		{3, []time.Duration{0, 0, 0}, false},
		{5, []time.Duration{0, 0, far, far, far}, true},
		{5, []time.Duration{0, far, far, far, 0}, false},
	} {
		g := gapAfter(0, c.voters)
		var walls []int64
		for _, d := range c.offsets {
			walls = append(walls, g.Now.Wall+int64(d))
		}
		if got := g.Outvoted(walls[len(walls)-1], walls); got != c.want {
			t.Errorf("Outvoted with offsets %v of %d voters = %v, want %v", c.offsets, c.voters, got, c.want)
		}
	}
}

func TestClockWatchIsDueAtFirstAndAfterJump(t *testing.T) {
	t.Parallel()
	var watch ClockWatch
	g := gapAfter(0, 3)
	if !watch.Due(g.Elected) {
		t.Error("Due before a confirmation = false, want true")
	}
	watch.Confirm(g.Elected)
	for jump, want := range map[time.Duration]bool{0: false, time.Minute: false, 2 * time.Minute: true, -2 * time.Minute: true} {
		if got := watch.Due(idgen.Moment{Now: g.Now.Now, Wall: g.Now.Wall + int64(jump)}); got != want {
			t.Errorf("Due after a jump of %v = %v, want %v", jump, got, want)
		}
	}
}
