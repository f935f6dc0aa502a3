package service

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/test/testenv"
)

// newDelayingBench returns a leader that delays keepalives for an hour, and a session.
func newDelayingBench(t *testing.T) (b *bench, session string) {
	b = newBench(t, Limits{}, Timing{KeepaliveWindow: time.Hour})
	_, session = b.Session()
	b.request("session.keepalive", "{"+session+"}").Coded(t, "") // starts the window
	return b, session
}

func TestKeepaliveWithUrgentHeaderIsNotDelayed(t *testing.T) {
	t.Parallel()
	b, session := newDelayingBench(t)
	msg := &nats.Msg{Subject: base + "session.keepalive", Data: []byte("{" + session + "}"), Header: nats.Header{verb.UrgentHeader: {"true"}}}
	if _, err := b.Conn.RequestMsg(msg, testenv.Timeout); err != nil {
		t.Fatalf("urgent keepalive: got %v, want a response", err)
	}
}

func TestKeepalivesOfWaiterAreNotDelayed(t *testing.T) {
	t.Parallel()
	b, holder := newDelayingBench(t)
	// Each call empties the table and stops its clock at a future time, so that nothing expires on a
	// slow machine.
	forget := func(future time.Duration) {
		b.s.awaited.mu.Lock()
		defer b.s.awaited.mu.Unlock()
		b.s.awaited.policy.Has(future, 0)
	}
	fence := b.request("lock.acquire.x", "{"+holder+`,"seq":2}`)["fence"]
	forget(time.Hour)
	waiter := b.request("lock.take.x", `{"wait":"600s","ttl":"600s"}`)
	session := fmt.Sprintf(`{"session":%q,"secret":%q}`, waiter["session"], waiter["secret"])
	b.request("session.keepalive", session).Coded(t, "")

	forget(2 * time.Hour)
	b.request("lock.release.x", fmt.Sprintf(`{%s,"seq":3,"fence":%q}`, holder, fence)).Coded(t, "")
	b.request("session.keepalive", session).Coded(t, "")
}
