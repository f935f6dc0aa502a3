package daemon

import (
	"context"
	"testing"
	"time"
)

// TestWhoNeverHadAnAnswerGivesUp what a request with his key waits for, or has, at another moment and without a token.
func TestWhoNeverHadAnAnswerGivesUp(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	const what = "/locks/up?ttl=1h&wait=1h&keep_place"
	token := take(t, r, "/locks/up?ttl=1h")
	ctx, cancel := context.WithCancel(t.Context())
	broken := make(chan error, 1)
	go func() {
		_, err := r.as().try(ctx, "POST "+what, "", keyHeader, "k")
		broken <- err
	}()
	queued(r, "up", 1)
	cancel()
	<-broken
	r.ask("DELETE /locks/up?ttl=2h&wait=1h", keyHeader, "k").want(t, "with other parameters", 409, "REQUEST_REUSED")
	r.ask("DELETE "+what, keyHeader, "k").want(t, "leave the queue", 200, "")
	queued(r, "up", 0)
	open := make(chan told, 1)
	go func() { open <- r.ask("POST "+what, keyHeader, "open") }()
	queued(r, "up", 1)
	r.ask("DELETE "+what, keyHeader, "open").want(t, "give up a request that is open", 200, "")
	(<-open).want(t, "the open request", 409, "NOT_HELD")
	queued(r, "up", 0)
	r.ask("DELETE /locks/up", tokenHeader, token).want(t, "release", 200, "")

	r.ask("POST "+what, keyHeader, "k2").want(t, "take", 200, "")
	r.ask("DELETE "+what, keyHeader, "k2").want(t, "give up what was had", 200, "")
	free(r, "up")
	r.ask("DELETE "+what, keyHeader, "never").want(t, "give up what was never asked for", 200, "")
	free(r, "up")
}

// TestAHoldWithAnEndOfItsOwn is not said to last longer, whether it was had at once, waited for, or renewed.
func TestAHoldWithAnEndOfItsOwn(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	const most = 30 * time.Minute
	check := func(what string, a told) string {
		t.Helper()
		a.want(t, what, 200, "")
		if left, err := time.ParseDuration(a.text("expires_in")); err != nil || left <= 0 || left > most {
			t.Errorf("%s: %v left of %v, %v", what, left, most, err)
		}
		return a.text("token")
	}
	token := check("take", r.ask("POST /locks/end?ttl=1h&max_hold=30m"))
	check("renew", r.ask("PUT /locks/end", tokenHeader, token))
	waited := make(chan told, 1)
	go func() { waited <- r.ask("POST /locks/end?ttl=1h&max_hold=30m&wait=1h") }()
	queued(r, "end", 1)
	r.ask("DELETE /locks/end", tokenHeader, token).want(t, "release", 200, "")
	check("wait", <-waited)
}

// TestWhoHangsUpLeavesTheQueue with a key too, and may ask with it again.
func TestWhoHangsUpLeavesTheQueue(t *testing.T) {
	t.Parallel()
	r := run(t, testConfig(t, "n1"))
	leaderOf([]*running{r})
	const what = "POST /locks/x?ttl=1h&wait=1h"
	token := take(t, r, "/locks/x?ttl=1h")
	r.ask(what+"&keep_place").want(t, "keep a place without a key", 400, "BAD_REQUEST")
	repeat := make(chan told, 1)
	for _, repeated := range []bool{false, true} {
		queued(r, "x", 0)
		ctx, cancel := context.WithCancel(t.Context())
		broken := make(chan error, 1)
		go func() {
			_, err := r.as().try(ctx, what, "", keyHeader, "k")
			broken <- err
		}()
		queued(r, "x", 1)
		if repeated {
			go func() { repeat <- r.ask(what, keyHeader, "k") }()
		}
		cancel()
		<-broken
	}
	r.ask("DELETE /locks/x", tokenHeader, token).want(t, "release", 200, "")
	r.ask("PUT /locks/x", tokenHeader, (<-repeat).want(t, "the repeat", 200, "").text("token")).want(t, "renew", 200, "")
}
