package service

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/handler"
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
	testenv.Eventually(t, "the others to wait for the log", func() bool { return b.s.responder.outstanding.total() == 7 })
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

func TestClientRateLimit(t *testing.T) {
	t.Parallel()
	s := newBench(t, Limits{ClientRate: 10}, Timing{}).s
	now := time.Now()
	admitted := func(inbox string, v *verb.Spec) (n int) {
		for range 50 {
			x, _ := s.clients.acquire(inbox)
			busy := s.checkRate(&call{Request: handler.Request{Verb: v}, client: x, arrived: now})
			x.release()
			if busy == nil {
				n++
			} else if busy.GetDetails().GetReason() != verb.ReasonRateLimit || busy.GetDetails().GetExpiresIn() == nil {
				t.Fatalf("checkRate returned %v, want the reason %s and a pause", busy, verb.ReasonRateLimit)
			}
		}
		return n
	}
	for _, step := range []struct {
		inbox string
		verb  *verb.Spec
		want  int
	}{{"_INBOX.a.1", verb.LockGet, 10}, {"_INBOX.a.1", verb.LockRelease, 50}, {"_INBOX.b.1", verb.LockGet, 10}} {
		if n := admitted(step.inbox, step.verb); n != step.want {
			t.Errorf("checkRate admitted %d %s requests of %s, want %d", n, step.verb, step.inbox, step.want)
		}
	}
}

func TestClientsAreIdentifiedByInbox(t *testing.T) {
	t.Parallel()
	for inbox, want := range map[string]string{
		"_INBOX.nuid.token": "_INBOX.nuid", "_INBOX.user.nuid.token": "_INBOX.user.nuid", "_INBOX.nuid": "_INBOX.nuid", "reply": "reply", "": "",
		"_INBOX.5RnY8bGk0Wd1aaaaaaaaaa": "_INBOX.5RnY8bGk0Wd1", "_INBOX.user.5RnY8bGk0Wd1aaaaaaaaaa": "_INBOX.user.5RnY8bGk0Wd1",
		"_INBOX.5RnY8bGk0Wd1aaaaaaaaaa.tok": "_INBOX.5RnY8bGk0Wd1aaaaaaaaaa", "_R_.X.any": "_R_.X",
	} {
		if got := clientOf(inbox); got != want {
			t.Errorf("%q: %q, want %q", inbox, got, want)
		}
	}
	s := newClientLimiter(&Limits{ClientOutstanding: 1})
	busy, _ := s.acquire("_INBOX.busy.1")
	for i := range 2 * maxIdleClients {
		x, ok := s.acquire(fmt.Sprintf("_INBOX.%d", i))
		if x.release(); !ok {
			t.Fatal("an idle client was rejected")
		}
	}
	if len(s.byClient) > maxIdleClients {
		t.Errorf("%d clients are remembered", len(s.byClient))
	}
	if _, ok := s.acquire("_INBOX.busy.2"); ok {
		t.Error("a client with a request in flight was evicted")
	}
	busy.release()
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
	testenv.Eventually(t, "the request to be dropped", func() bool { return b.node.reads.Load() > reads && b.s.responder.outstanding.total() == 0 })
	b.silent(sub, "in a stop that has taken long enough")
}

// Every rejection is sent, unless they are so frequent that the client cannot be waiting for them.
func TestRejectionsAreSentExceptDuringFlood(t *testing.T) {
	t.Parallel()
	s, now := newClientLimiter(&Limits{ClientOutstanding: 1}), time.Now()
	x, _ := s.acquire("_INBOX.a.1")
	for range 3 * floodRequests {
		if now = now.Add(time.Millisecond); !s.recordRejection(x, now) {
			t.Fatal("a rejection was suppressed")
		}
	}
	silent := 0
	for range 3 * floodRequests {
		if !s.recordRejection(x, now) {
			silent++
		}
	}
	if silent < floodRequests {
		t.Errorf("only %d rejections were suppressed during a flood", silent)
	}
	if !s.recordRejection(x, now.Add(floodWindow)) {
		t.Error("the first rejection after a flood was suppressed")
	}
}

// Most requests of a flooding client are dropped. Other clients are not throttled, nor is that
// client after the flood.
func TestFloodIsThrottledWhileItLasts(t *testing.T) {
	t.Parallel()
	s, now := newClientLimiter(&Limits{ClientOutstanding: 1}), time.Now()
	x, _ := s.acquire("_INBOX.flood.1")
	y, _ := s.acquire("_INBOX.second.1")
	come := func(inbox string, n int) (through int) {
		for range n {
			if !s.shouldDropAt([]byte(inbox), now) {
				through++
			}
		}
		return through
	}
	if n := come("_INBOX.flood.2", 10*floodRequests); n != 10*floodRequests {
		t.Errorf("only %d requests passed before the first rejection", n)
	}
	for range floodRequests + 1 {
		s.recordRejection(x, now)
		s.recordRejection(y, now)
	}
	for range 5 {
		for _, inbox := range []string{"_INBOX.flood.3", "_INBOX.second.3"} {
			if n := come(inbox, 10*floodRequests); n != floodRequests {
				t.Errorf("%d flood requests passed, want %d", n, floodRequests)
			}
		}
		if n := come("_INBOX.other.1", 10*floodRequests); n != 10*floodRequests {
			t.Errorf("only %d requests of another client passed", n)
		}
		s.recordRejection(x, now) // some of the requests that passed were still rejected
		s.recordRejection(y, now)
		now = now.Add(floodWindow)
	}
	come("_INBOX.flood.4", floodRequests)
	now = now.Add(floodWindow)
	if n := come("_INBOX.flood.5", 10*floodRequests); n != 10*floodRequests {
		t.Errorf("only %d requests passed after the flood", n)
	}
}

// A busy client that the leader can keep up with is not throttled for long after a brief overload.
func TestFloodThrottleSparesServedClient(t *testing.T) {
	t.Parallel()
	s, now := newClientLimiter(&Limits{ClientOutstanding: 1}), time.Now()
	x, _ := s.acquire("_INBOX.busy.1")
	for range floodRequests + 1 {
		s.recordRejection(x, now)
	}
	const sent = 6 * floodRequests
	through := 0
	for range 6 {
		now, through = now.Add(floodWindow), 0
		for range sent {
			if !s.shouldDropAt([]byte("_INBOX.busy.2"), now) {
				through++
			}
		}
	}
	if through != sent {
		t.Errorf("only %d of %d requests passed long after the last rejection", through, sent)
	}
}

// Requests that complete as fast as they are dequeued stay within the client's limit, but can still
// delay other clients.
func TestFloodDetectionCoversQueueHogging(t *testing.T) {
	t.Parallel()
	s, now := newClientLimiter(&Limits{ClientOutstanding: 1}), time.Now()
	x, _ := s.acquire("_INBOX.flood.1")
	for i := range floodRequests {
		if x.recordBacklog(now) {
			t.Fatalf("request %d is too many", i)
		}
	}
	if !x.recordBacklog(now) || !s.recordRejection(x, now) {
		t.Error("a request over the backlog limit was accepted, or its rejection was suppressed")
	}
	for range floodRequests {
		s.shouldDropAt([]byte("_INBOX.flood.2"), now)
	}
	if !s.shouldDropAt([]byte("_INBOX.flood.2"), now) {
		t.Error("excess requests were not dropped")
	}
}
