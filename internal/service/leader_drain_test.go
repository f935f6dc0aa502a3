package service

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// longDrain keeps a stall of the test process from ending a drain.
var longDrain = Timing{Drain: 4 * testenv.Timeout}

// burst sends n reads, each with its own reply subject, and returns the inbox of all of them.
func (b *bench) burst(subject string, n int) *nats.Subscription {
	b.T.Helper()
	inbox := b.Conn.NewInbox()
	sub := b.Subscribe(inbox + ".*")
	for i := range n {
		b.send(inbox+"."+strconv.Itoa(i), subject, `{}`)
	}
	return sub
}

// awaitResponses waits until the inbox has n responses, including "no responders".
func (b *bench) awaitResponses(sub *nats.Subscription, n int) {
	b.T.Helper()
	check(b.T, testenv.Poll("all responses", func() error {
		if got, _, _ := sub.Pending(); got != n {
			return fmt.Errorf("got %d responses to %d requests", got, n)
		}
		return nil
	}))
}

func TestFailedTransferRespondsToEveryRequestAndResumes(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, longDrain)
	for range 10 {
		sub := b.burst("lock.get.x", 200)
		check(t, b.Conn.Flush())
		if err := b.s.TransferLeadership(t.Context()); err == nil {
			t.Fatal("the fake node transferred leadership")
		}
		b.awaitResponses(sub, 200)
		b.queued("lock.get.x")
	}
}

func TestStopRespondsToEveryRequest(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, longDrain)
	leader, anyNode := b.burst("lock.get.x", 200), b.burst("any.lock.get.x", 200)
	check(t, b.Conn.Flush())
	check(t, b.s.Stop(t.Context()))
	b.awaitResponses(leader, 200)
	b.awaitResponses(anyNode, 200)
}

// The test plays n2. A request that it sends just before a probe response is one that was in flight
// on the route when the leader started the tap, or when the leader unsubscribed.
func TestLeaderHandlesRequestsInFlightOnRoutesOnce(t *testing.T) {
	t.Parallel()
	tm := longDrain
	tm.ProbeInterval = 24 * time.Hour
	b := startBench(t, Limits{}, tm, func(n *fakeNode, c *Config) {
		n.config.Store(&raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}}})
		n.peers.Store(&[]node.PeerStatus{{ID: 2}})
		c.KeepLocal = func(string) (func() error, error) { return func() error { return nil }, nil }
	})
	probes := b.Subscribe(subjects.Node("n2", "probe"))
	check(t, b.Conn.Flush())
	testenv.Eventually(t, "the leader to listen", func() bool { r := b.s.leadership.Load(); return r != nil && r.listening() })
	r := b.s.leadership.Load()

	r.transitionSem <- struct{}{}
	defer r.endTransition()
	tap := r.startTap()
	early := b.burst("lock.get.x", 1) // reaches both the leader's subscription and the tap
	b.awaitResponses(early, 1)

	done := make(chan struct{})
	go func() { defer close(done); r.drainSubscriptions(tap) }()
	var late []*nats.Subscription
	for i, subscribed := range []bool{true, false} {
		probe := b.Message(probes)
		for strings.HasSuffix(probe.Reply, "_n2") { // a periodic probe
			probe = b.Message(probes)
		}
		if got := r.listening(); got != subscribed {
			t.Fatalf("probe %d: the leader is subscribed: got %v, want %v", i+1, got, subscribed)
		}
		late = append(late, b.burst("lock.get.x", 1))
		check(t, probe.Respond(raw(&coorddv1.ProbeReply{Name: "n2"})))
	}
	<-done
	for i, inbox := range late {
		if msg := b.Message(inbox); len(msg.Data) == 0 {
			t.Errorf("the request before probe response %d got %v, want the leader's response", i+1, msg.Header)
		}
	}
	if reads := b.node.reads.Load(); reads != 3 {
		t.Errorf("the leader executed %d reads for 3 requests", reads)
	}
}

func TestTransferDoesNotWaitForKeepaliveWindow(t *testing.T) {
	t.Parallel()
	tm := longDrain
	tm.KeepaliveWindow = time.Hour
	b := newBench(t, Limits{}, tm)
	var opened coorddv1.SessionOpenReply
	b.protobuf("session.open", &coorddv1.SessionOpenRequest{Secret: secret}, &opened)
	renew := &coorddv1.SessionKeepaliveRequest{Session: opened.Session, Secret: secret}
	b.protobuf("session.keepalive", renew, new(coorddv1.SessionReply))
	sub, inbox := b.Inbox()
	b.send(inbox, "session.keepalive", string(raw(renew)))
	b.queued("session.keepalive")
	_ = b.s.TransferLeadership(t.Context()) // the fake node remains the leader
	b.awaitResponses(sub, 1)
}

func TestTransferGivesUpOnRequestsThatDoNotCommit(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{Drain: 40 * time.Millisecond})
	b.node.held.Store(true)
	_, inbox := b.Inbox()
	b.send(inbox, "session.open", string(raw(&coorddv1.SessionOpenRequest{Secret: secret})))
	b.queued("session.open")
	if err := b.s.TransferLeadership(context.Background()); !errors.Is(err, node.ErrTransferFailed) {
		t.Errorf("got %v, want the node's error", err)
	}
	b.queued("session.open")
}
