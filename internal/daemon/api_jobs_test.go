package daemon

import (
	"strings"
	"testing"
	"time"
)

func TestJobsByHTTP(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	state := func(a told, want string) string {
		t.Helper()
		if a.status != 200 || a.text("state") != want {
			t.Fatalf("%v, want %s", a, want)
		}
		return a.text("token")
	}
	const begin = "POST /jobs/x?key=k&ttl=1h"
	waited := make(chan told, 1)
	wait := func() {
		go func() { waited <- r.ask(begin + "&wait=1h&owner=second") }()
		queued(r, "x", 1)
	}
	failed := state(r.ask(begin, keyHeader, "1"), "RUN")
	if state(r.ask(begin, keyHeader, "1"), "RUN") != failed {
		t.Error("a repeat has another token")
	}
	r.ask(begin).want(t, "beside the holder", 423, "LOCKED")
	const unwanted = " /jobs/x?key=k&ttl=1h&wait=1h&keep_place"
	go func() { waited <- r.ask("POST"+unwanted, keyHeader, "2") }()
	queued(r, "x", 1)
	state(r.ask("DELETE"+unwanted, keyHeader, "2"), "RELEASED")
	(<-waited).want(t, "a wait that is given up by its key", 409, "NOT_HELD")
	wait()
	state(r.ask("DELETE /jobs/x", tokenHeader, failed), "RELEASED")
	token := state(<-waited, "RUN")
	wait()
	r.ask("POST /jobs/x/done?key=k", tokenHeader, failed).want(t, "an old token", 409, "NOT_HELD")
	r.ask("POST /jobs/x/done?key=typo", tokenHeader, token).want(t, "another key", 409, "NOT_HELD")
	r.ask("PUT /jobs/x", tokenHeader, token).want(t, "renew", 200, "")
	for range 2 {
		state(r.ask("POST /jobs/x/done?key=k&keep=1h", tokenHeader, token), "DONE")
	}
	for _, a := range []told{<-waited, r.ask(begin)} {
		if state(a, "DONE") != "" || !strings.Contains(a.body, `"owner":"second"`) {
			t.Errorf("a latecomer: %v", a)
		}
	}
	r.ask("POST /jobs/x/done?key=k", tokenHeader, failed).want(t, "an old token after the mark", 409, "NOT_HELD")
	r.ask("DELETE /marks/x?key=k").want(t, "unmark", 200, "")
	state(r.ask(begin), "RUN")
	if a := r.ask("POST /jobs/y?per=24h"); !strings.HasSuffix(a.text("key"), "T00:00:00Z/24h") {
		t.Errorf("a period: %v", a)
	}
	const leapDay = "POST /jobs/leap?cron=0+0+29+2+*&timezone=Asia/Tokyo&ttl=1d"
	now := "&time=" + time.Now().In(time.FixedZone("", 3600)).Format(time.RFC3339) // with an unescaped +
	const stale = "&time=2026-01-01T00:00:00Z"
	first := r.ask(leapDay+now, keyHeader, "3")
	if token = state(first, "RUN"); !strings.HasSuffix(first.text("key"), "-02-28T15:00:00Z/cron/35064h") {
		t.Errorf("a scheduled run: %v", first)
	}
	for _, at := range []string{now, stale, ""} {
		if a := r.ask(leapDay+at, keyHeader, "3"); state(a, "RUN") != token || a.text("key") != first.text("key") {
			t.Errorf("a retry with %q: %v", at, a)
		}
	}
	r.ask(leapDay+stale, keyHeader, "4").want(t, "a stale time with a new key", 507, "TIME_OVERFLOW")
	r.ask(leapDay+stale).want(t, "a stale time", 507, "TIME_OVERFLOW")
	r.ask("POST /jobs/leap?cron=0+1+29+2+*&timezone=Asia/Tokyo&ttl=1d", keyHeader, "3").want(t, "another schedule", 409, "REQUEST_REUSED")
	state(r.ask("POST /jobs/leap/done?key="+first.text("key"), tokenHeader, token), "DONE")
	state(r.ask(leapDay), "DONE")

	for _, bad := range []string{"cron=daily", "cron=@daily&timezone=Mars", "cron=@daily&key=k", "cron=@daily&time=noon", "key=k&timezone=UTC", "", "key=", "key=k&per=1h", "key=k&shared", "key=k&limit=2", "per=day"} {
		r.ask("POST /jobs/z?"+bad).want(t, bad, 400, "BAD_REQUEST")
	}
}
