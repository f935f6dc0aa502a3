package admit

import (
	"fmt"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/verb"
)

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
	c := newController(Config{ClientRequests: 1})
	receive := func(inbox string) (*Ticket, bool) {
		ticket := &Ticket{Verb: verb.LockGet, Inbox: inbox}
		return ticket, c.Receive(ticket) == nil
	}
	receive("_INBOX.busy.1")
	for i := range 2 * maxIdleClients {
		ticket, ok := receive(fmt.Sprintf("_INBOX.%d", i))
		if c.Release(ticket); !ok {
			t.Fatal("Receive rejected an idle client, want admission")
		}
	}
	if n := len(c.clients.byName); n > maxIdleClients {
		t.Errorf("the controller has %d clients, want at most %d", n, maxIdleClients)
	}
	if _, ok := receive("_INBOX.busy.2"); ok {
		t.Error("Receive admitted a second request of a client, want a rejection")
	}
}

// Every rejection is sent, unless they are so frequent that the client cannot be waiting for them.
func TestRejectionsAreSentExceptDuringFlood(t *testing.T) {
	t.Parallel()
	s, now := &newController(Config{}).clients, time.Now()
	x, _ := s.acquire("_INBOX.a")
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
	s, now := &newController(Config{}).clients, time.Now()
	x, _ := s.acquire("_INBOX.flood")
	y, _ := s.acquire("_INBOX.second")
	come := func(inbox string, n int) (through int) {
		for range n {
			if !s.shouldDrop([]byte(inbox), now) {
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
	s, now := &newController(Config{}).clients, time.Now()
	x, _ := s.acquire("_INBOX.busy")
	for range floodRequests + 1 {
		s.recordRejection(x, now)
	}
	const sent = 6 * floodRequests
	through := 0
	for range 6 {
		now, through = now.Add(floodWindow), 0
		for range sent {
			if !s.shouldDrop([]byte("_INBOX.busy.2"), now) {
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
	c, now := newController(Config{}), time.Now()
	receive := func() *Rejection {
		ticket := &Ticket{Verb: verb.LockGet, Inbox: "_INBOX.flood.1", Behind: longBacklog + 1, Arrived: now}
		defer c.Release(ticket)
		return c.Receive(ticket)
	}
	for i := range floodRequests {
		if receive() != nil {
			t.Fatalf("Receive rejected request %d, want %d requests", i, floodRequests)
		}
	}
	if rejection := receive(); rejection == nil || rejection.Err == nil {
		t.Fatalf("Receive returned %v for a further request, want an error", rejection)
	}
	for range floodRequests {
		c.clients.shouldDrop([]byte("_INBOX.flood.2"), now)
	}
	if !c.clients.shouldDrop([]byte("_INBOX.flood.2"), now) {
		t.Error("shouldDrop returned false for an excess request, want true")
	}
}
