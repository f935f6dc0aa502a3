package node

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// leaseRead returns the number of commands that a lease read sees, or false if it is declined.
func (m *member) leaseRead(t *testing.T) (commands int, ok bool) {
	seen := make(chan int, 1)
	if !m.SubmitLeaseRead(func(_ uint64, err error) {
		if err != nil {
			t.Error(err)
		}
		seen <- m.machine.count()
	}) {
		return 0, false
	}
	return <-seen, true
}

func TestSubmitLeaseReadNeedsLease(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.CheckQuorum = false })
		c.propose(l, "old")
		time.Sleep(time.Second) // virtual time: a few heartbeat rounds
		followers := c.others(l)
		if _, ok := followers[0].leaseRead(t); ok {
			t.Error("a follower served a lease read")
		}
		c.net.Isolate(l.id)
		if got, ok := l.leaseRead(t); !ok || got != 1 {
			t.Errorf("within the lease: %d commands, %v", got, ok)
		}
		next := c.leader(followers...)
		if _, ok := l.leaseRead(t); ok || l.Status().Role != raft.Leader {
			t.Errorf("after another election: served %v as %v", ok, l.Status().Role)
		}
		next.kill()
		if _, ok := next.leaseRead(t); ok {
			t.Error("a stopped node served a lease read")
		}
	})
}

// Followers can serve a committed entry before the leader has applied it.
func TestSubmitLeaseReadWaitsForCommittedEntries(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.Limits.Reads = 1 })
		c.propose(l, "x")
		release := l.machine.pause()
		l.submit("y")
		time.Sleep(200 * time.Millisecond) // virtual time: the entry is committed but blocked in Apply
		commit, index := l.Status().Commit, make(chan uint64, 2)
		read := func(at uint64, _ error) { index <- at }
		first, second := l.SubmitLeaseRead(read), l.SubmitLeaseRead(read)
		release()
		if !first || second {
			t.Fatalf("with a limit of one read: first accepted %v, second %v", first, second)
		}
		if got := <-index; got != commit {
			t.Errorf("read at index %d, want the commit index %d", got, commit)
		}
	})
}

// A reader can be descheduled for so long that a deposed leader wins a later term.
func TestLeaseReadAcrossTermsSeesInterimWrites(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var stall atomic.Bool
		resume := make(chan struct{})
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) {
			cfg.CheckQuorum = false
			cfg.WallClock = func() time.Time { // the check of the lease reads this clock
				if stall.CompareAndSwap(true, false) {
					<-resume
				}
				return time.Now()
			}
		})
		c.propose(l, "old")
		c.net.Isolate(l.id)
		next := c.leader(c.others(l)...)
		written := c.propose(next, "new")
		synctest.Wait()
		stall.Store(true)
		result := make(chan ReadResult, 1)
		go func() {
			r, err := l.Read(context.Background(), Lease)
			if err != nil {
				t.Error(err)
			}
			result <- r
		}()
		synctest.Wait()
		c.net.HealAll()
		time.Sleep(time.Second) // virtual time: the old leader catches up
		err := next.TransferLeadership(c.ctx(), l.id)
		time.Sleep(time.Second)
		close(resume)
		if r := <-result; err != nil || r.Index < written.Index {
			t.Errorf("read at index %d after the write at %d; transfer: %v", r.Index, written.Index, err)
		}
	})
}
