package node

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// fillable returns a cluster, its leader and the log output of its nodes.
func fillable(t *testing.T, size int) (*cluster, *member, *logged) {
	out := &logged{}
	c, l := newClusterWithLeader(t, size, func(cfg *Config) {
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Name: cfg.Name, Level: hclog.Info, Output: out})
	})
	return c, l, out
}

var errFull = fmt.Errorf("%w: 0 bytes free", storage.ErrNoSpace)

func fill(ms ...*member) {
	for _, m := range ms {
		m.disk.fail(errFull)
	}
}

func empty(ms ...*member) {
	for _, m := range ms {
		m.disk.fail(nil)
	}
}

// logs returns the prefix of the node's log lines, after the level.
func (m *member) logs() string { return " " + m.cfg.Name + ": " }

// wantLines checks that a node logged a full disk once and never logged a stall. again is the
// expected number of lines about freed disk space.
func wantLines(t *testing.T, out *logged, m *member, again int) {
	t.Helper()
	for text, want := range map[string]int{"disk is full": 1, "disk space is available again": again, "stalled": 0, "disk recovered": 0} {
		if got := out.count(m.logs(), text); got != want {
			t.Errorf("node %d has logged %q %d times, want %d", m.id, text, got, want)
		}
	}
}

func TestDiskFullOnLeaderTransfersLeadership(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, old, out := fillable(t, 3)
		c.propose(old, "before")
		term, leadership := old.Status().Term, old.LeadershipContext()
		fill(old)
		c.propose(old, "during") // the followers have disk space
		next := c.leader(c.others(old)...)
		if got := next.Status().Term; got != term+1 {
			t.Errorf("term %d, want %d after a leader transfer", got, term+1)
		}
		<-leadership.Done() // the old leader may learn of the new one last
		if cause := context.Cause(leadership); !errors.Is(cause, ErrDiskFull) || errors.Is(cause, ErrDiskStalled) {
			t.Errorf("leadership ended with cause %v, want %v", cause, ErrDiskFull)
		}
		c.propose(next, "after")
		time.Sleep(10 * time.Second) // virtual time: long enough for a campaign
		s := old.Status()
		if old.Err() != nil || s.Role == raft.Leader || s.Term != term+1 && s.Term != term || !s.Stalled || !s.Full {
			t.Errorf("with a full disk (%v): %+v", old.Err(), s)
		}
		durable := s.Durable
		if n := next.Status().Commit; durable >= n {
			t.Errorf("durable to %d of %d on a full disk", durable, n)
		}
		wantLines(t, out, old, 0)

		empty(old)
		c.barrier(old)
		time.Sleep(time.Second) // virtual time
		if s := old.Status(); s.Stalled || s.Full || s.Durable <= durable {
			t.Errorf("after freeing space: %+v", s)
		}
		wantLines(t, out, old, 1)
		c.same()
		if err := next.TransferLeadership(c.ctx(), old.id); err != nil {
			t.Errorf("handing back: %v", err)
		}
	})
}

func TestDiskFullOnFollowerCatchesUpLater(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, out := fillable(t, 3)
		r := c.propose(l, "before")
		f := c.others(l)[0]
		c.barrier(f)
		fill(f)
		for range 100 {
			c.propose(l, "during")
		}
		time.Sleep(10 * time.Second) // virtual time: exceed the stall limit
		read := make(chan uint64, 1)
		if !f.Inspect(func(applied uint64) { read <- applied }) {
			t.Fatalf("no stale read: %v", f.Err())
		}
		if applied := <-read; applied < r.Index {
			t.Errorf("a stale read sees %d, %d was applied", applied, r.Index)
		}
		if s := f.Status(); s.Durable > r.Index || s.Leader != l.id || !s.Stalled {
			t.Errorf("with a full disk: %+v", s)
		}
		if s := l.Status(); s.Role != raft.Leader || l.LeadershipContext().Err() != nil {
			t.Errorf("the leader: %+v", s)
		}
		empty(f)
		c.barrier(f)
		time.Sleep(time.Second) // virtual time
		if s := f.Status(); s.Stalled || s.Durable != l.Status().Last || f.machine.count() != 101 {
			t.Errorf("after freeing space, %d commands: %+v", f.machine.count(), s)
		}
		wantLines(t, out, f, 1)
		c.same()
	})
}

func TestDiskFullOnAllAcknowledgesNothing(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c, l, out := fillable(t, size)
			c.propose(l, "before")
			all := c.running()
			for _, m := range all {
				c.barrier(m)
			}
			fill(all...)
			for range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				if r, err := l.Propose(ctx, []byte("x")); err == nil {
					t.Errorf("acknowledged at %d", r.Index)
				}
				<-ctx.Done()
				cancel()
			}
			for _, m := range all {
				if s := m.Status(); m.Err() != nil || s.Leading || !s.Stalled {
					t.Errorf("with a full disk (%v): %+v", m.Err(), s)
				}
				if n := m.machine.count(); n != 1 {
					t.Errorf("%d commands applied on node %d", n, m.id)
				}
			}
			empty(all...)
			c.propose(c.leader(), "after")
			c.same()
			time.Sleep(time.Second) // virtual time
			for _, m := range all {
				wantLines(t, out, m, 1)
			}
		})
	}
}

func TestDiskProbeWaitsForSpace(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, n, out := fillable(t, 1)
		disk := n.disk
		resume := disk.stall()
		if _, err := n.Propose(c.ctx(), []byte("x")); !errors.Is(err, raft.ErrLeadershipLost) {
			t.Fatalf("proposal on a stalled disk returned %v", err)
		}
		disk.slow(2 * n.cfg.AppendStallLimit) // only probes are written until the disk is fast
		resume()
		time.Sleep(5 * n.cfg.AppendStallLimit) // virtual time
		fill(n)
		disk.slow(0)
		time.Sleep(10 * time.Second) // virtual time
		if s := n.Status(); n.Err() != nil || !s.Stalled || s.Role == raft.Leader || out.count(n.logs(), "disk is full") != 1 {
			t.Errorf("while the probe waits (%v): %+v", n.Err(), s)
		}
		empty(n)
		c.propose(c.leader(), "y")
	})
}

func TestStopDoesNotWaitForDiskSpace(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, n, _ := fillable(t, 1)
		fill(n)
		completed := n.submit("x")
		start := time.Now()
		if err := n.Stop(c.ctx()); err != nil {
			t.Error(err)
		}
		if elapsed := time.Since(start); elapsed > 2*n.cfg.ElectionTimeoutMax+diskFullRetryInterval {
			t.Errorf("Stop took %v", elapsed)
		}
		if err := <-completed; !errors.Is(err, raft.ErrLeadershipLost) {
			t.Errorf("a proposal on a full disk: %v", err)
		}
	})
}

func TestDiskStallIsNotInferredFromProcessPause(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, n, out := fillable(t, 1)
		// The loop and the disk pause together. The loop resumes first and sees an append as old as
		// the pause.
		resume := n.disk.stall()
		completed := n.submit("x")
		synctest.Wait()
		n.in.call(func(time.Duration) { time.Sleep(4 * n.cfg.AppendStallLimit) })
		time.Sleep(4*n.cfg.AppendStallLimit + time.Millisecond) // virtual time
		synctest.Wait()
		resume()
		if err := <-completed; err != nil {
			t.Errorf("the proposal: %v", err)
		}
		if got := out.count(n.logs(), "stalled"); got != 0 || n.Status().Stalled {
			t.Errorf("disk stall was reported %d times", got)
		}
		// A disk stall without a process pause is still detected at the usual limit.
		resume = n.disk.stall()
		start, lead := time.Now(), n.LeadershipContext()
		n.Submit([]byte("y"), func(Result, error) {})
		<-lead.Done()
		if elapsed := time.Since(start); elapsed < n.cfg.AppendStallLimit || elapsed > n.cfg.AppendStallLimit+10*time.Millisecond {
			t.Errorf("the stall was acted on after %v", elapsed)
		}
		resume()
	})
}
