package node

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// hashicorp/raft#268, #300 and #498: calls hang if a shutdown overlaps snapshots or proposals.
func TestStopEndsCallsWithoutDeadline(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, _ := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.CompactionPolicy = LogSize{Entries: 1} })
		c.ready()
		ctx := context.Background()
		var calls sync.WaitGroup
		for _, m := range c.nodes {
			for _, call := range []func(){
				func() { _, _ = m.Propose(ctx, []byte("x")) },
				func() { _, _ = m.Forward(ctx, []byte("x")) },
				func() { _, _ = m.SaveSnapshot(ctx, io.Discard) },
				func() { _, _ = m.RequestLeader(ctx, nil) },
				func() { _ = m.ApplyMembers(ctx, c.members) },
				func() { _ = m.WaitApplied(ctx, 1<<40) },
			} {
				calls.Go(func() {
					for m.Err() == nil {
						call()
						time.Sleep(50 * time.Millisecond)
					}
					call()
				})
			}
		}
		for _, m := range c.nodes {
			time.Sleep(300 * time.Millisecond)
			must(t, m.Stop(c.ctx()))
		}
		calls.Wait() // synctest reports a call that hangs
	})
}

// hashicorp/raft#696: a leader that was deposed during a transfer rejects proposals in later terms.
func TestReelectedLeaderForgetsInterruptedTransfer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.ready()
		others := c.others(leader)
		c.net.Isolate(others[0].id)
		c.load(leader, 3)
		c.net.Isolate(leader.id)
		if err := leader.TransferLeadership(c.ctx(), others[0].id); err == nil {
			t.Fatal("TransferLeadership to an unreachable member succeeded, want an error")
		}
		c.net.Rejoin(others[0].id)
		next := c.leader(others...)
		c.net.Rejoin(leader.id)
		time.Sleep(5 * time.Second)
		must(t, next.TransferLeadership(c.ctx(), leader.id))
		c.propose(c.leader(leader), "after")
		c.agree(4)
	})
}

// dragonboat#256 and #354: a member that lost its disk panics at the leader's commit index.
// etcd#9533 and #10600: a member that never becomes ready cannot stop.
func TestWipedMemberStopsWithoutBecomingReady(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		time.Sleep(time.Second) // the leader records all directories
		c.load(leader, 5)
		lost := c.others(leader)[0]
		lost.kill()
		wiped := c.startOne(lost.id)
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if err := wiped.WaitReady(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("WaitReady returned %v, want a timeout", err)
		}
		must(t, wiped.Stop(c.ctx()))
		c.propose(leader, "after")
	})
}

// dragonboat#325: a snapshot that blocks the state machine causes an election.
func TestBlockedStateMachineCausesNoElection(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		term := c.propose(leader, "before").Term
		release := leader.machine.pause()
		result := leader.submit("blocked")
		time.Sleep(10 * time.Second)
		release()
		must(t, <-result)
		if s := leader.Status(); s.Role != raft.Leader || s.Term != term {
			t.Errorf("Status reports a %v in term %d, want the leader of term %d", s.Role, s.Term, term)
		}
	})
}
