//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/coordd/coordd/internal/test/e2e/models"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// Outcomes of an attempt. After each "again" outcome, the job had to be rerun.
const (
	jobMarked      = "marked"
	jobMarkedBlind = "marked, but its worker never learned of it"
	jobFound       = "not run: found the mark"
	jobNoResponse  = "not run: an error, or killed during the request"
	jobFailed      = "again: the job failed"
	jobKilled      = "again: killed midway"
	jobKilledLate  = "again: succeeded, killed before the mark"
	jobLost        = "again: succeeded, lock lost or mark not written"
)

func (try *jobAttempt) outcome(mark client.Mark) string {
	switch {
	case try.found.Load() != 0:
		return jobFound
	case try.marked.Load() != 0:
		return jobMarked
	case try.started.Load() == 0:
		return jobNoResponse
	case try.failed.Load() != 0:
		return jobFailed
	case try.succeeded.Load() == 0:
		return jobKilled
	case try.fence == mark.Fence:
		return jobMarkedBlind
	case try.returned.Load() == 0:
		return jobKilledLate
	}
	return jobLost
}

// marks returns the cluster's marks by key.
func (r *onceRun) marks() map[string]client.Mark {
	c, err := r.connectApp(r.t.Context(), client.WithTimeout(testenv.Timeout))
	if err != nil {
		r.t.Fatal(err)
	}
	defer c.Close()
	marks := map[string]client.Mark{}
	for mark, err := range c.ListMarks(r.t.Context(), "") {
		if _, twice := marks[mark.Key]; err != nil || twice {
			r.t.Fatalf("listing marks returned %+v twice or failed: %v", mark, err)
		}
		marks[mark.Key] = mark
	}
	return marks
}

// check verifies the workers' records against the marks and the model, and logs how
// many jobs were rerun and why.
func (r *onceRun) check(keys int) {
	t, b, marks := r.t, r.state, r.marks()
	if len(marks) != keys {
		t.Errorf("%d keys have %d marks", keys, len(marks))
	}
	r.agree()
	for _, nd := range r.Members { // the list reflects only the leader
		testenv.Eventually(t, nd.Name+" to report all marks", func() bool { return int(nd.Metric("coordd_marks")) == len(marks) })
	}
	byKey := make([][]*jobAttempt, keys)
	for i := range b.used.Load() {
		if try := &b.attempts[i]; try.requested.Load() != 0 {
			byKey[try.key] = append(byKey[try.key], try)
		}
	}
	hist, end := models.NewHistory(models.Once()), b.clock.Add(1)
	outcomes := map[string][jobInterfaces]int{}
	var runs, again, wellAgain int
	for key, tries := range byKey {
		mark := marks[strconv.Itoa(key)]
		ran, well := r.checkKey(key, tries, mark)
		runs, again, wellAgain = runs+ran, again+min(1, ran/2), wellAgain+min(1, well/2)
		for _, try := range tries {
			try.addTo(hist)
			n := outcomes[try.outcome(mark)]
			n[try.via]++
			outcomes[try.outcome(mark)] = n
		}
		hist.Add(strconv.Itoa(key), 0, jobOp(models.Found, mark.Owner, mark.Fence, false), end, end)
	}
	t.Logf("%d calls, %d runs; %d of %d keys ran more than once, %d succeeded more than once", b.used.Load(), runs, again, keys, wellAgain)
	const row = "%-50s %10v %16v %6v"
	t.Logf(row, "", byGo, byCommand, byHTTP)
	for _, what := range slices.Sorted(maps.Keys(outcomes)) {
		t.Logf(row, what, outcomes[what][byGo], outcomes[what][byCommand], outcomes[what][byHTTP])
	}
	for _, what := range []string{jobMarked, jobFound, jobFailed, jobKilled, jobKilledLate} {
		if outcomes[what] == [jobInterfaces]int{} {
			t.Errorf("no call ended as %q", what)
		}
	}
	for way := range jobInterfaces {
		if outcomes[jobMarked][way] == 0 {
			t.Errorf("%v: no job was marked", way)
		}
	}
	if v := hist.Check(testenv.Timeout, "."); v.OK() {
		t.Log(v)
	} else {
		t.Error(v)
	}
}

// checkKey checks the guarantees for one key and returns how often its job ran and succeeded.
// Fencing tokens define the order: completion ends a hold, so any higher token was granted
// afterwards.
func (r *onceRun) checkKey(key int, tries []*jobAttempt, mark client.Mark) (ran, well int) {
	done := false
	for _, try := range tries {
		if try.marked.Load() != 0 && try.fence != mark.Fence {
			r.t.Errorf("key %d was marked twice: under fence %d (%v), and its mark has %d", key, try.fence, try.via, mark.Fence)
		}
		if try.started.Load() == 0 {
			continue
		}
		ran++
		if try.fence > mark.Fence {
			r.t.Errorf("key %d was started under fence %d (%v), after its mark under %d", key, try.fence, try.via, mark.Fence)
		}
		if try.succeeded.Load() != 0 {
			well++
			done = done || try.fence == mark.Fence
		}
	}
	if !done || mark.Name != r.state.lockOf(key) {
		r.t.Errorf("key %d has no mark from a successful job: %+v", key, mark)
	}
	return ran, well
}

func jobOp(kind models.Kind, owner string, fence uint64, maybe bool) models.Op {
	return models.Op{Kind: kind, Maybe: maybe, Holds: []models.Hold{{Name: "job", Fence: fence, Count: 1, Value: owner}}}
}

// addTo adds the known steps of an attempt to the history of its key.
func (try *jobAttempt) addTo(h *models.History) {
	key, asked, succeeded := strconv.Itoa(try.key), try.requested.Load(), try.succeeded.Load()
	if found := try.found.Load(); found != 0 {
		h.Add(key, int(try.owner), jobOp(models.Found, fmt.Sprint(try.foundOwner), try.foundFence, false), asked, found)
	}
	if try.started.Load() == 0 {
		return
	}
	add := func(kind models.Kind, call, ret int64) {
		h.Add(key, int(try.owner), jobOp(kind, fmt.Sprint(try.owner), try.fence, ret == models.Never), call, ret)
	}
	add(models.Begin, asked, try.started.Load())
	if marked := try.marked.Load(); marked != 0 {
		add(models.Mark, succeeded, marked)
		return
	}
	if succeeded != 0 {
		add(models.Mark, succeeded, models.Never)
	}
	sure := asked
	if try.held.Load() {
		sure = max(succeeded, try.failed.Load())
	}
	add(models.Release, sure, models.Never)
}
