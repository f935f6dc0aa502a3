package service

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// Gateways and commands report an old leader if id.list has a responder and a newer read has none.
func TestLeaderServesIDListOnlyWithAllOtherVerbs(t *testing.T) {
	t.Parallel()
	b, _ := memberBench(t)
	testenv.Eventually(t, "the leader to listen", func() bool {
		r := b.s.leadership.Load()
		return r != nil && r.listening()
	})
	r := b.s.leadership.Load()
	r.mu.Lock()
	subscribedLast := r.subs[len(r.subs)-1].Subject
	r.mu.Unlock()
	var ended []string
	r.endSubscriptions(func(sub *nats.Subscription) error {
		ended = append(ended, sub.Subject)
		return sub.Unsubscribe()
	}, testenv.Timeout)

	want := verb.IDList.Subject("*", "")
	if subscribedLast != want || ended[0] != want {
		t.Errorf("the leader subscribed to %s last and ended %s first, want %s for both", subscribedLast, ended[0], want)
	}
}
