//go:build net

package e2e

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
)

// scheduleEdit moves a daily job. Its times are relative to the start of the edit.
type scheduleEdit struct {
	name     string
	from, to time.Duration
	state    string // of the old schedule's due run
}

const (
	// soon is a time of today that passes during the test.
	soon = 35 * time.Second
	past = -time.Hour
)

var scheduleEdits = []scheduleEdit{
	{"later-before-both", soon, soon + time.Second, "OK"},
	{"earlier-before-both", soon + time.Second, soon, "OK"},
	{"later-between", past, soon, "OK"},
	{"earlier-between", soon, past, "OK"},
	{"later-after-both", 2 * past, past, "OK"},
	{"earlier-after-both", past, 2 * past, "OK"},
	{"later-failed", 2 * past, past, "FAILED"},
	{"earlier-failed", past, 2 * past, "FAILED"},
	{"later-running", 2 * past, past, "RUNNING"},
	{"earlier-running", past, 2 * past, "RUNNING"},
}

// editSchedules begins every scheduleEdit, and returns a function that finishes and checks them.
// shift assigns the edits to other clients.
func (c *routineChanges) editSchedules(l *siteLogin, shift bool) (finish func()) {
	// In this zone it is about noon, so all times have the same date.
	zone, err := time.LoadLocation(fmt.Sprintf("Etc/GMT%+d", time.Now().UTC().Hour()-12))
	testenv.Must(c.t, err)
	printed := c.blocks("jobs: Edit a schedule")[0].with(forShop)
	// These zones have the same time of day on different dates.
	daily := fmt.Sprintf("'0 %d * * *'", (time.Now().UTC().Hour()+18)%24)
	const inShop, script = "COORDD_NAMESPACE=shop ", "deploy/systemd/edit-schedule.sh zoned "
	c.must(inShop + "coordd lock run zoned --once-by-time --timezone Etc/GMT+12 --once-cron " + daily + " -- true")
	c.expectRejected(inShop+script+daily+" day Etc/GMT-12", "another day")
	const kept = "keeps its schedule"
	if out := c.must(inShop + script + strings.Replace(daily, "'0", "'1", 1) + " day"); strings.Contains(out, kept) {
		c.t.Errorf("the edit printed %q, want no %q", out, kept)
	}
	if out := c.must(inShop + script + daily + " day"); !strings.Contains(out, kept) {
		c.t.Errorf("the reverted edit printed %q, want %q", out, kept)
	}
	var steps []func()
	for i, edit := range scheduleEdits {
		if shift {
			i += 2
		}
		steps = append(steps, c.editSchedule(edit, printed, l, taskClients[i%len(taskClients)], time.Now().In(zone)))
	}
	return func() {
		for _, step := range steps {
			step()
		}
	}
}

func (c *routineChanges) editSchedule(e scheduleEdit, printed codeBlock, l *siteLogin, kind string, now time.Time) (finish func()) {
	lineAt := func(d time.Duration) lockTask {
		return lockTask{Name: e.name, Wait: taskWait, Cron: now.Add(d).Format("5 4 15 * * *"), Timezone: now.Location().String()}
	}
	oldLine, newLine := lineAt(e.from), lineAt(e.to)
	start := func(line lockTask) { testenv.Must(c.t, c.work.run(l, kind, line, briefWork)) }
	script := printed.with(strings.NewReplacer("nightly", e.name, "0 3 * * *", newLine.Cron)).text

	switch e.state {
	case "FAILED":
		if c.work.run(l, kind, oldLine, func(context.Context, string) error { return errors.New("failed") }) == nil {
			c.t.Fatalf("the failing run of %s returned no error, want one", e.name)
		}
		c.expectRejected(script, "has the state FAILED")
	case "RUNNING":
		running := c.work.newGroup()
		running.hold(l, kind, oldLine)
		c.work.await("the run of "+e.name, running.working)
		c.expectRejected(script, "has the state RUNNING")
		running.stop()
	}
	start(oldLine)
	out, err := c.shell(script)
	postponed := err != nil
	if between := (e.from > 0) != (e.to > 0); postponed && !(between && strings.Contains(out, "another day")) {
		c.t.Fatalf("the edit of %s failed with %q, want success", e.name, out)
	}
	// One edited scheduler catches up at once, while another host still has the old line.
	editHosts := func() {
		if job := c.must("coordd job get --namespace shop --check " + e.name); !strings.Contains(job, newLine.Cron) {
			c.t.Errorf("job get printed %q after the edit, want the schedule %q", job, newLine.Cron)
		}
		start(newLine)
		start(oldLine)
	}
	if !postponed {
		editHosts()
	}
	return func() {
		c.work.await("today's times of "+e.name, func() bool { return time.Since(now) > max(e.from, e.to) })
		if postponed {
			start(oldLine)
			c.must(script)
			if out := c.must(script); !strings.Contains(out, "deadline of that edit") {
				c.t.Errorf("the repeated edit of %s printed %q, want a note about the first deadline", e.name, out)
			}
			editHosts()
		}
		start(newLine)
		want := map[string]int{now.Format(time.DateOnly): 1}
		if e.from > 0 {
			want[now.AddDate(0, 0, -1).Format(time.DateOnly)] = 1
		}
		if got := c.work.runsByDate(e.name, now.Location()); !maps.Equal(got, want) {
			c.t.Errorf("the job %s of the %s client has the runs %v, want %v", e.name, kind, got, want)
		}
	}
}

// runsByDate counts the completed runs of a cron job by their scheduled date.
func (w *workLedger) runsByDate(name string, zone *time.Location) map[string]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	runs := map[string]int{}
	for run, count := range w.completed {
		if run[0] == name {
			text, _, _ := strings.Cut(run[1], "/")
			at, err := time.Parse(time.RFC3339, text)
			testenv.Must(w.t, err)
			runs[at.In(zone).Format(time.DateOnly)] += count
		}
	}
	return runs
}
