package service

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/raft/statehash"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

func TestDivergedFollowerWithholdsReads(t *testing.T) {
	t.Parallel()
	var records atomic.Pointer[statehash.Records]
	records.Store(new(statehash.Records))
	n := &faultyNode{}
	b := newBench(t, Limits{}, Timing{}, func(f *fakeNode, c *Config) {
		n.fakeNode = f
		c.Node = statusOverride{f, n}
		c.RequestPeer = func(context.Context, raft.MemberID, []byte) ([]byte, error) { return records.Load().Encode() }
	})
	var index uint64
	// compare gives the three members these hashes, and waits for the result of the first member.
	compare := func(role raft.Role, sums ...byte) {
		n.edit.Store(new(func(st *node.Status) {
			st.Role = role
			st.Active.Members = []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2"}, {ID: 3, Name: "n3"}}
		}))
		index++
		var next statehash.Records
		for i, sum := range sums {
			hash := statehash.Hash{Position: statehash.Position{Index: index}, Sum: [32]byte{sum}}
			next = append(next, statehash.Record{ID: raft.MemberID(i + 1), History: statehash.History{hash}})
		}
		records.Store(&next)
		notify(b.s.sm.hasher.changed)
		testenv.Eventually(t, "the comparison", func() bool { return b.s.ReplicaStatus().GetIndex() == index })
	}
	stale, inbox := b.Inbox()
	expectReads := func() {
		t.Helper()
		b.request("any.lock.get.x", `{"min_index":1}`).Object("lock").Is(t, "state=FREE")
		b.send(inbox, fmt.Sprint("stale.lock.get.x", index), `{}`)
		b.Next(stale).Object("lock").Is(t, fmt.Sprint("name=x", index))
	}

	compare(raft.Follower, 1, 2, 3)
	expectReads()
	compare(raft.Leader, 1, 2, 2)
	expectReads()

	compare(raft.Follower, 1, 2, 2)
	b.request("any.lock.get.x", `{"min_index":1}`).Coded(t, "NOT_LEADER")
	b.request("any.lock.get.x", `{}`).Coded(t, "NOT_LEADER")
	// A response to this read would precede the one that expectReads waits for.
	withheld := &nats.Msg{Subject: base + "stale.lock.get.withheld", Reply: inbox, Data: []byte(`{}`)}
	b.s.handle(b.s.followerReads, &message{verb: verb.StaleLockGet, msg: withheld})

	compare(raft.Follower, 2, 2, 2)
	expectReads()
}

// statusOverride has the status of a faultyNode, but working read barriers.
type statusOverride struct {
	*fakeNode
	source *faultyNode
}

func (n statusOverride) Status() node.Status { return n.source.Status() }
