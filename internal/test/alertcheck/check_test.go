package alertcheck

import (
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/metrics"
)

// TestCheckReportsViolations fails a job from minute 1 to minute 10, so the alert fires in minute 6.
func TestCheckReportsViolations(t *testing.T) {
	if !Available() {
		t.Skip("promtool is not in PATH; run `make test-states`")
	}
	recently := func(t *Timeline, subject string, alerts ...string) {
		t.RequireWithin(2*time.Minute, subject, alerts...)
	}
	for _, c := range []struct {
		name    string
		at      time.Duration
		expect  func(*Timeline, string, ...string)
		subject string
		passes  bool
	}{
		{"required while firing", 6 * time.Minute, (*Timeline).Require, "report", true},
		{"required while pending", 6*time.Minute - Interval, (*Timeline).Require, "report", false},
		{"required for another job", 6 * time.Minute, (*Timeline).Require, "other", false},
		{"required soon after the end", 11 * time.Minute, recently, "report", true},
		{"required long after the end", 13 * time.Minute, recently, "report", false},
		{"forbidden while firing", 10*time.Minute - Interval, (*Timeline).Forbid, "report", false},
		{"forbidden after the end", 10 * time.Minute, (*Timeline).Forbid, "report", true},
	} {
		line := New("cluster")
		for now := time.Duration(0); now < 15*time.Minute; now += Interval {
			jobs := new(metrics.Jobs)
			if now >= time.Minute && now < 10*time.Minute {
				jobs.Failing = 1
				jobs.Named = []metrics.NamedJob{{Namespace: "default", Name: "report", ConsecutiveFailures: 1}}
			}
			if err := line.Scrape("n1", metrics.State{Jobs: jobs}); err != nil {
				t.Fatal(err)
			}
			if now == c.at {
				c.expect(line, c.subject, "CoorddJobFailing", "CoorddJobOverdue")
			}
		}
		err := Check(t.Context(), t.TempDir(), line)
		if (err == nil) != c.passes || err != nil && !strings.Contains(err.Error(), "expected=") {
			t.Errorf("%s: Check returned %v, want success %v", c.name, err, c.passes)
		}
	}
}
