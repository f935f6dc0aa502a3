package missed

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/machine"
)

func span(t *testing.T, firstKey, end, cron, zone string) machine.RunSpan {
	t.Helper()
	at, err := time.Parse(time.RFC3339, end)
	if err != nil {
		t.Fatal(err)
	}
	return machine.RunSpan{First: machine.ParseRun(firstKey), End: at.UnixNano(), Cron: cron, Zone: zone}
}

func TestRunsFollowTheSchedule(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		span   machine.RunSpan
		latest string
		count  uint64
	}{
		"weekend": {span(t, "2026-12-18T02:00:00Z/cron/24h", "2026-12-21T02:00:00Z", "0 2 * * mon-fri", ""),
			"2026-12-18T02:00:00Z/cron/72h", 1},
		"repeated hour": {span(t, "2026-10-24T00:30:00Z/cron/24h", "2026-10-26T01:30:00Z", "30 2 * * *", "Europe/Berlin"),
			"2026-10-25T00:30:00Z/cron/25h", 2},
		"a month of seconds": {span(t, "2026-11-01T00:00:00Z/cron/1s", "2026-12-01T00:00:00Z", "* * * * * *", ""),
			"2026-11-30T23:59:59Z/cron/1s", 30 * 86400},
		"periods": {span(t, "2026-12-01T00:00:00Z/24h", "2026-12-21T00:00:01Z", "", ""), "2026-12-21T00:00:00Z/24h", 21},
		"invalid expression": {span(t, "2026-12-01T00:00:00Z/cron/1h", "2026-12-01T02:00:00Z", "hourly", ""),
			"2026-12-01T01:00:00Z/cron/1h", 2},
		"contradicting expression": {span(t, "2026-12-01T01:00:00Z/cron/1h", "2026-12-01T04:00:00Z", "@daily", ""),
			"2026-12-01T03:00:00Z/cron/1h", 3},
	} {
		runs, count := Runs([]machine.RunSpan{c.span})
		if want := min(c.count, machine.MaxJobAttempts); count != c.count || uint64(len(runs)) != want {
			t.Errorf("%s: Runs returned %d of %d runs, want %d of %d", name, len(runs), count, want, c.count)
		} else if diff := cmp.Diff(machine.ParseRun(c.latest), runs[0]); diff != "" {
			t.Errorf("%s: Runs returned another latest run (-want +got):\n%s", name, diff)
		}
	}
}

func TestCounterBoundsItsQueue(t *testing.T) {
	t.Parallel()
	var c Counter
	twoHours := span(t, "2026-12-01T00:00:00Z/cron/1h", "2026-12-01T02:00:00Z", "@hourly", "")
	for range 2 * maxPendingSpans {
		c.Add([]machine.RunSpan{twoHours})
	}
	if len(c.pending) != maxPendingSpans {
		t.Errorf("Add left %d pending spans, want %d", len(c.pending), maxPendingSpans)
	}
	for range 2 {
		if got := c.Total(); got != 4*maxPendingSpans {
			t.Errorf("Total returned %d, want %d", got, 4*maxPendingSpans)
		}
	}
}
