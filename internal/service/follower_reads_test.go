package service

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// faultyNode is a node whose status and read barriers the test controls.
type faultyNode struct {
	*fakeNode
	edit     atomic.Pointer[func(*node.Status)]
	barriers chan func(uint64, error)
}

func (n *faultyNode) SubmitRead(done func(uint64, error)) { n.barriers <- done }

func (n *faultyNode) Status() node.Status {
	st := n.fakeNode.Status()
	if edit := n.edit.Load(); edit != nil {
		(*edit)(&st)
	}
	return st
}

func faultyBench(t *testing.T, l Limits, electionTimeout time.Duration) (*bench, *faultyNode) {
	n := &faultyNode{barriers: make(chan func(uint64, error), 16)}
	return newBench(t, l, Timing{}, func(f *fakeNode, c *Config) { n.fakeNode, c.Node, c.ElectionTimeoutMax = f, n, electionTimeout }), n
}

func TestFollowerReadRejectionGivesReason(t *testing.T) {
	t.Parallel()
	b, n := faultyBench(t, Limits{}, time.Hour)
	b.request("any.lock.get.x", `{"min_index":1}`).Object("lock").Is(t, "state=FREE")
	for why, edit := range map[string]func(*node.Status){
		"was removed":              func(st *node.Status) { st.Removed = true },
		"is recovering":            func(st *node.Status) { st.Recovering = true },
		"its log":                  func(st *node.Status) { st.Blank = true },
		"no contact with a leader": func(st *node.Status) { st.LeaderContact = 2 * time.Hour },
		"is lagging":               func(st *node.Status) { st.Commit = 2 * policy.MaxReadLag },
	} {
		n.edit.Store(&edit)
		if e := b.request("any.lock.get.x", `{}`).Object("error"); !strings.Contains(e.Str("message"), why) || e["retryable"] != true {
			t.Errorf("%s: %v", why, e)
		}
	}
	if len(n.barriers) > 0 {
		t.Error("a read barrier was requested")
	}
}

func TestReadsShareABarrierAndAreBounded(t *testing.T) {
	t.Parallel()
	b, n := faultyBench(t, Limits{Outstanding: 5}, time.Hour)
	sub, inbox := b.Inbox()
	b.send(inbox, "any.lock.get.first", `{}`)
	first := <-n.barriers
	for range 5 {
		b.send(inbox, "any.lock.get.later", `{}`)
	}
	b.Next(sub).Coded(t, "BUSY")
	n.fakeNode.SubmitRead(first)
	b.Next(sub).Object("lock").Is(t, "name=first")
	(<-n.barriers)(0, raft.ErrLeadershipLost)
	for range 4 {
		b.Next(sub).Coded(t, "NOT_LEADER")
	}
}

func TestReadsAreBoundedBehindStalledBarrier(t *testing.T) {
	t.Parallel()
	b, n := faultyBench(t, Limits{}, 20*time.Millisecond)
	for range 3 {
		b.request("any.lock.get.x", `{}`).Coded(t, "BUSY")
	}
	if left := b.s.admission.InFlight(verb.AnyNode); left != 0 || len(n.barriers) > 1 {
		t.Errorf("%d reads and %d barriers are in flight", left, len(n.barriers))
	}
}
