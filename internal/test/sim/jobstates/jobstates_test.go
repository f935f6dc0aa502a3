package jobstates

import (
	"cmp"
	"os"
	"runtime"
	"strconv"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/coordd/coordd/internal/test/alertcheck"
)

const firstSeed = 14_000_000

func setting(t *testing.T, name, otherwise string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(cmp.Or(os.Getenv(name), otherwise), 10, 64)
	if err != nil {
		t.Fatalf("parsing %s returned %v, want a number", name, err)
	}
	return n
}

// TestJobStates also evaluates the alert rules if promtool is in PATH, as in `make test-states`.
func TestJobStates(t *testing.T) {
	first := firstSeed + setting(t, "COORDD_STATE_SEED", "0")
	results := make([]Result, setting(t, "COORDD_STATE_SEEDS", "20"))
	var group errgroup.Group
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i := range results {
		group.Go(func() (err error) {
			results[i], err = Run(first + uint64(i))
			if err != nil {
				t.Error(err)
			}
			return err
		})
	}
	if group.Wait() != nil {
		return
	}
	events := map[string]int{}
	var timelines []*alertcheck.Timeline
	for _, r := range results {
		timelines = append(timelines, r.Timeline)
		for name, n := range r.Events {
			events[name] += n
		}
	}
	t.Logf("%d seeds from %d: %v", len(results), first, events)
	for _, name := range []string{
		"state OK", "state RUNNING", "state FAILED", "state OVERDUE", "missed run", "start of an older run", "manual key",
		"edit", "first run by hand", "restore", "unknown after a restore", "power failure", "quota rejection",
		"leader change", "counter", "alert for a run without a start", "alert for a run that was left behind",
		"alert for a failed run", "alert after an edit or a restore",
	} {
		if events[name] == 0 && len(results) >= 100 {
			t.Errorf("the seeds produced no %q, want at least one", name)
		}
	}
	if !alertcheck.Available() {
		t.Log("promtool is not in PATH, so the alert rules were not evaluated")
	} else if err := alertcheck.Check(t.Context(), t.TempDir(), timelines...); err != nil {
		t.Error(err)
	}
}
