package daemon

import (
	"strings"
	"testing"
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
	for _, bad := range []string{"", "key=", "key=k&per=1h", "key=k&shared", "key=k&limit=2", "per=day"} {
		r.ask("POST /jobs/z?"+bad).want(t, bad, 400, "BAD_REQUEST")
	}
}
