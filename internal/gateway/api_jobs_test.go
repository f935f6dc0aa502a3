package gateway_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

func TestJobsOverHTTP(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	state := func(a nodetest.Response, want string) string {
		t.Helper()
		if a.Status != 200 || a.Text("state") != want {
			t.Fatalf("%v, want %s", a, want)
		}
		return a.Text("token")
	}
	const begin = "POST /jobs/x?key=k&ttl=1h"
	waited := make(chan nodetest.Response, 1)
	wait := func() {
		go func() { waited <- r.Do(begin + "&wait=1h&owner=second") }()
		waitQueued(r, "x", 1)
	}
	failed := state(r.Do(begin, keyHeader, "1"), "RUN")
	if state(r.Do(begin, keyHeader, "1"), "RUN") != failed {
		t.Error("a retry returned a different token")
	}
	r.Do(begin).Want(t, "beside the holder", 423, "LOCKED")
	const unwanted = " /jobs/x?key=k&ttl=1h&wait=1h&keep_place"
	go func() { waited <- r.Do("POST"+unwanted, keyHeader, "2") }()
	waitQueued(r, "x", 1)
	state(r.Do("DELETE"+unwanted, keyHeader, "2"), "RELEASED")
	(<-waited).Want(t, "a wait canceled by its key", 409, "NOT_HELD")
	wait()
	state(r.Do("DELETE /jobs/x", tokenHeader, failed), "RELEASED")
	token := state(<-waited, "RUN")
	wait()
	r.Do("POST /jobs/x/done?key=k", tokenHeader, failed).Want(t, "an old token", 409, "NOT_HELD")
	r.Do("POST /jobs/x/done?key=typo", tokenHeader, token).Want(t, "another key", 409, "NOT_HELD")
	r.Do("PUT /jobs/x", tokenHeader, token).Want(t, "renew", 200, "")
	for range 2 {
		state(r.Do("POST /jobs/x/done?key=k&keep=1h", tokenHeader, token), "DONE")
	}
	for _, a := range []nodetest.Response{<-waited, r.Do(begin)} {
		if state(a, "DONE") != "" || !strings.Contains(a.Body, `"owner":"second"`) {
			t.Errorf("a latecomer: %v", a)
		}
	}
	r.Do("POST /jobs/x/done?key=k", tokenHeader, failed).Want(t, "an old token after the mark", 409, "NOT_HELD")
	r.Do("DELETE /marks/x?key=k").Want(t, "unmark", 200, "")
	state(r.Do(begin), "RUN")
	if a := r.Do("POST /jobs/y?per=24h"); !strings.HasSuffix(a.Text("key"), "T00:00:00Z/24h") {
		t.Errorf("a period: %v", a)
	}
	const leapDay = "POST /jobs/leap?cron=0+0+29+2+*&timezone=Asia/Tokyo&ttl=1d"
	now := "&time=" + time.Now().In(time.FixedZone("", 3600)).Format(time.RFC3339) // with an unescaped +
	const stale = "&time=2026-01-01T00:00:00Z"
	first := r.Do(leapDay+now, keyHeader, "3")
	if token = state(first, "RUN"); !strings.HasSuffix(first.Text("key"), "-02-28T15:00:00Z/cron/35064h") {
		t.Errorf("a scheduled run: %v", first)
	}
	for _, at := range []string{now, stale, ""} {
		if a := r.Do(leapDay+at, keyHeader, "3"); state(a, "RUN") != token || a.Text("key") != first.Text("key") {
			t.Errorf("a retry with %q: %v", at, a)
		}
	}
	r.Do(leapDay+stale, keyHeader, "4").Want(t, "a stale time with a new key", 507, "TIME_OVERFLOW")
	r.Do(leapDay+stale).Want(t, "a stale time", 507, "TIME_OVERFLOW")
	r.Do("POST /jobs/leap?cron=0+1+29+2+*&timezone=Asia/Tokyo&ttl=1d", keyHeader, "3").Want(t, "another schedule", 409, "REQUEST_REUSED")
	state(r.Do("POST /jobs/leap/done?key="+first.Text("key"), tokenHeader, token), "DONE")
	state(r.Do(leapDay), "DONE")

	for _, bad := range []string{"cron=daily", "cron=@daily&timezone=Mars", "cron=@daily&key=k", "cron=@daily&time=noon", "key=k&timezone=UTC", "", "key=", "key=k&per=1h", "key=k&shared", "key=k&limit=2", "per=day"} {
		r.Do("POST /jobs/z?"+bad).Want(t, bad, 400, "BAD_REQUEST")
	}
}

func TestJobRecordsWhyItDidNotStart(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	token := r.Do("POST /jobs/first?key=k").Text("token")
	r.Do("POST /jobs/first/done?key=k", tokenHeader, token).Want(t, "done", 200, "")
	r.Do("POST /quotas/default?marks=1").Want(t, "set the quota", 200, "")
	for name, test := range map[string]struct {
		query, code string
		headers     []string
	}{
		"quota":       {query: "key=k", code: "QUOTA"},
		"quota-keyed": {query: "key=k&wait=1h", code: "QUOTA", headers: []string{keyHeader, "1"}},
	} {
		if got := r.Do("POST /jobs/"+name+"?"+test.query, test.headers...); !strings.Contains(got.Body, test.code) {
			t.Errorf("%s: the start returned %v, want %s", name, got, test.code)
		}
		want := `"reason":"start rejected: ` + test.code + `"`
		testenv.Eventually(t, name+" to have an attempt with "+want, func() bool {
			return strings.Contains(r.Do("GET /jobs/"+name+"/record").Body, want)
		})
	}
}

// The Python and JavaScript clients up to 0.4.0 send these requests.
func TestJobWithoutElapsedRunsOldKeyWithWarning(t *testing.T) {
	t.Parallel()
	r := nodetest.Start(t, nodetest.SingleConfig(t, "n1"))
	nodetest.WaitLeader([]*nodetest.Node{r})
	run := func(what string, day int) {
		t.Helper()
		key := time.Date(2020, 1, day, 0, 0, 0, 0, time.UTC).Format(time.RFC3339) + "/cron/24h"
		job := r.Do("POST /jobs/x?ttl=1h&key=" + key)
		if job.Text("state") != "RUN" || !strings.Contains(job.Text("warning"), "may repeat a completed run") {
			t.Fatalf("%s returned %v, want RUN with a warning", what, job)
		}
		r.Do("POST /jobs/x/done?key="+key, tokenHeader, job.Text("token")).Want(t, "done", 200, "")
	}
	for day := 11; day >= 1; day-- { // the last start finds a full history of later runs
		run("the backfill", day)
	}
	r.Do("DELETE /marks/x?all=true").Want(t, "unmark", 200, "")
	run("the start after unmark", 1)
}

func TestJobRemembersKeepFromItsStart(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	for name, tc := range map[string]struct {
		atEnd string
		days  time.Duration
	}{"omitted": {"", 400}, "replaced": {"&keep=50d", 50}} {
		token := acquire(t, r, "/jobs/"+name+"?key=k&ttl=1h&keep=400d")
		done := r.Do("POST /jobs/"+name+"/done?key=k"+tc.atEnd, tokenHeader, token).Want(t, "the end of the job", 200, "")
		kept, _ := time.ParseDuration(done.Fields["mark"].(map[string]any)["expires_in"].(string))
		if want := tc.days * 24 * time.Hour; kept.Round(time.Hour) != want {
			t.Errorf("with keep %s at the end, the mark expires in %v, want %v", name, kept, want)
		}
	}
}

// The manual's retry has the current time, and the time since the scheduler's start as elapsed.
func TestJobRetrySelectsRunOfItsStart(t *testing.T) {
	t.Parallel()
	r := readyNode(t)
	const outage = 90 * time.Second
	now := time.Now().UTC().Truncate(time.Second)
	due := now.Add(-outage)
	start := func(key string, clock time.Time, elapsed time.Duration) nodetest.Response {
		query := fmt.Sprintf("?ttl=1h&wait=1h&cron=%d+*+*+*+*+*&time=%s&elapsed=%v",
			due.Second(), clock.Format(time.RFC3339), elapsed)
		return r.As().Retry("POST /jobs/"+key+query, "", keyHeader, key).Want(t, "the start", 200, "")
	}
	wantRun := func(what string, job nodetest.Response, want time.Time) {
		t.Helper()
		if job.Text("state") != "RUN" || job.Text("scheduled_at") != want.Format(time.RFC3339) {
			t.Errorf("%s returned %v, want the run of %v", what, job, want)
		}
	}
	first := start("documented", now, outage)
	wantRun("a retry with the current time", first, due)
	again := start("documented", now.Add(time.Second), outage+time.Second)
	if again.Text("token") != first.Text("token") {
		t.Errorf("a further retry returned %v, want the grant %v", again, first)
	}
	wantRun("a retry with the time of the first attempt", start("stale", due, outage), due.Add(-2*time.Minute))
}
