package service

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// A client over its in-flight limit is rejected immediately, and other clients are unaffected.
func TestClientInFlightLimit(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{ClientOutstanding: 3}, Timing{})
	open := func(inbox string) { b.send(inbox, "session.open", `{"ttl":"5s"}`) }
	greedy, other, single := b.Subscribe("_INBOX.greedy.*"), b.Subscribe("_INBOX.other.*"), b.Subscribe("_INBOX.single")
	b.node.held.Store(true)
	for i := range 5 {
		open(fmt.Sprintf("_INBOX.greedy.%d", i))
	}
	for range 2 {
		if code := b.Next(greedy).Code(); code != "BUSY" {
			t.Errorf("beyond its share: %s", code)
		}
	}
	for i := range 3 {
		open(fmt.Sprintf("_INBOX.other.%d", i))
	}
	open("_INBOX.single")
	testenv.Eventually(t, "the others to wait for the log", func() bool { return b.inFlight() == 7 })
	b.node.resume()
	for sub, n := range map[*nats.Subscription]int{greedy: 3, other: 3, single: 1} {
		for range n {
			if code := b.Next(sub).Code(); code != "" {
				t.Errorf("%s: %s", sub.Subject, code)
			}
		}
	}
	open("_INBOX.greedy.again")
	if code := b.Next(greedy).Code(); code != "" {
		t.Errorf("got %s after the earlier requests completed", code)
	}
}

// Listings are expensive, so they are skipped for disconnected clients, and Stop does not wait for
// a backlog of them.
func TestListIsSkippedForDisconnectedClient(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	gone, inbox := b.Inbox()
	check(t, gone.Unsubscribe())
	b.send(inbox, "lock.list", `{}`)
	if o := b.request("lock.list", `{}`); o.Code() != "" {
		t.Fatal(o)
	}
	testenv.Eventually(t, "the listing to be counted", func() bool { return b.seen.listings.Load() > 0 })
	if n := b.seen.listings.Load(); n != 1 {
		t.Errorf("got %d listings, want 1", n)
	}
	b.s.responder.drainExpired.Store(true)
	sub, inbox := b.Inbox()
	reads := b.node.reads.Load()
	b.send(inbox, "lock.list", `{}`)
	testenv.Eventually(t, "the request to be dropped", func() bool { return b.node.reads.Load() > reads && b.inFlight() == 0 })
	b.silent(sub, "in a stop that has taken long enough")
}
