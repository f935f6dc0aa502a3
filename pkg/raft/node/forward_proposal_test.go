package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// proposalInterceptor passes each forwarded proposal to a hook, which delivers the proposal with
// send. Each send has a new request ID, like a retry that the transport's cache does not recognize.
type proposalInterceptor struct {
	transport.Transport
	hook func(send func() ([]byte, error)) ([]byte, error)
}

func (p *proposalInterceptor) Request(ctx context.Context, to raft.MemberID, body []byte) ([]byte, error) {
	send := func() ([]byte, error) { return p.Transport.Request(ctx, to, body) }
	if frameKind(body[0]) != frameProposal || len(body) == 1 || p.hook == nil {
		return send()
	}
	return p.hook(send)
}

func newForwardingCluster(t *testing.T) (c *cluster, leader, follower *member, link *proposalInterceptor) {
	c, leader = newClusterWithLeader(t, 3, func(cfg *Config) {
		cfg.Transport = &proposalInterceptor{Transport: cfg.Transport}
	})
	c.ready()
	follower = c.others(leader)[0]
	return c, leader, follower, follower.cfg.Transport.(*proposalInterceptor)
}

// checkErrorClass verifies that err matches want and no other documented error.
func checkErrorClass(t *testing.T, err, want error) {
	t.Helper()
	for _, class := range []error{raft.ErrNotLeader, raft.ErrBusy, raft.ErrTooLarge, ErrStopped, ErrRemoved,
		raft.ErrLeadershipLost, context.Canceled, context.DeadlineExceeded} {
		if got := errors.Is(err, class); got != (class == want) {
			t.Errorf("Forward returned %v; match with %q is %t, want only %q", err, class, got, want)
		}
	}
}

func TestForwardReturnsOwnResultOfEqualCommands(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, f, _ := newForwardingCluster(t)
		if _, err := f.Propose(c.ctx(), nil); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("Propose on a follower returned %v, want ErrNotLeader", err)
		}
		time.Sleep(time.Second) // virtual time: no configuration entry follows
		base := c.barrier(l)
		var callers sync.WaitGroup
		for _, m := range c.running() {
			for range 100 {
				callers.Go(func() {
					r, err := m.Forward(c.ctx(), []byte("same"))
					if want := int(r.Index - base); err != nil || r.Value != want {
						t.Errorf("Forward returned %+v, %v; want value %d", r, err, want)
					}
				})
			}
		}
		callers.Wait()
		c.agree(300)
		if left := len(f.apply.forwarded.commands) + len(f.sentProposals.inFlight); left != 0 {
			t.Errorf("follower retains %d records, want 0", left)
		}
	})
}

func TestForwardDoesNotWaitForHeartbeat(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, f, _ := newForwardingCluster(t)
		c.net.SetDelay(l.id, f.id, time.Microsecond)
		start := time.Now()
		for range 100 {
			_, err := f.Forward(c.ctx(), nil)
			must(t, err)
		}
		if elapsed := time.Since(start); elapsed >= 10*f.heartbeatPeriod() {
			t.Errorf("100 calls of Forward took %v, want less than 10 heartbeat periods", elapsed)
		}
	})
}

func TestForwardKeepsTypeOfRejection(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) {
			cfg.Limits.MaxUncommittedBytes = raft.DefaultMaxMessageBytes
		})
		c.ready()
		f := c.others(l)[0]
		for _, size := range []int{raft.DefaultMaxMessageBytes, maxForwardBytes, 2 << 20} {
			_, err := f.Forward(c.ctx(), make([]byte, size))
			checkErrorClass(t, err, raft.ErrTooLarge)
		}
		for _, m := range c.others(l) {
			c.net.SetDrop(l.id, m.id, func(m raft.Message) bool { return m.Type == raft.MsgAppend })
		}
		large := make([]byte, 200<<10)
		l.submit(string(large))
		_, err := f.Forward(c.ctx(), large)
		checkErrorClass(t, err, raft.ErrBusy)
		f.kill()
		_, err = f.Forward(c.ctx(), nil)
		checkErrorClass(t, err, ErrStopped)
	})
}

func TestForwardNeverExecutesTwice(t *testing.T) {
	for name, beforeRetry := range map[string]func(c *cluster, l, f *member){
		"cache eviction":   func(*cluster, *member, *member) {},
		"transfer":         func(c *cluster, l, _ *member) { must(c.t, l.TransferLeadership(c.ctx(), 0)) },
		"leader failure":   func(_ *cluster, l, _ *member) { l.kill() },
		"follower failure": func(_ *cluster, _, f *member) { f.kill() },
		"leader restart": func(c *cluster, l, _ *member) {
			l.kill()
			<-c.restart(l).Ready()
		},
		"reelection": func(c *cluster, l, f *member) {
			must(c.t, l.TransferLeadership(c.ctx(), f.id))
			must(c.t, c.leader(f).TransferLeadership(c.ctx(), l.id))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l, f, link := newForwardingCluster(t)
				link.hook = func(send func() ([]byte, error)) ([]byte, error) {
					link.hook = nil
					_, err := send()
					must(t, err)
					beforeRetry(c, l, f)
					return send()
				}
				_, err := f.Forward(c.ctx(), []byte("once"))
				checkErrorClass(t, err, raft.ErrLeadershipLost)
				c.agree(1)
			})
		})
	}
}

func TestReceivedProposalsRejectsLateDuplicate(t *testing.T) {
	var sent sentProposals
	var received receivedProposals
	received.lead(1)
	first := sent.begin(1)
	second := sent.begin(1)
	sent.finish(first.Sequence)
	sent.finish(second.Sequence)
	third := sent.begin(1)
	for i, h := range []proposalHeader{second, first, third, first, second, third} {
		if got, want := received.admit(h), i < 3; got != want {
			t.Errorf("delivery %d: admit(%+v) returned %t, want %t", i, h, got, want)
		}
	}
	if got := received.senders[sent.sender].received; len(got) != 1 {
		t.Errorf("leader retains the sequence numbers %v, want only the last", got)
	}
}

func TestForwardRetriesAfterRejectionByFormerLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, f, link := newForwardingCluster(t)
		link.hook = func(send func() ([]byte, error)) ([]byte, error) {
			link.hook = nil
			must(t, l.TransferLeadership(c.ctx(), 0))
			return send()
		}
		_, err := f.Forward(c.ctx(), []byte("once"))
		must(t, err)
		c.agree(1)
	})
}

// The cause of a ConsensusContext is a NotLeaderError, which would mean "not executed".
func TestForwardDoesNotWrapCauseOfContext(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, _, f, link := newForwardingCluster(t)
		link.hook = func(send func() ([]byte, error)) ([]byte, error) {
			c.net.Isolate(f.id)
			return send()
		}
		_, err := f.Forward(f.ConsensusContext(), nil)
		checkErrorClass(t, err, context.Canceled)
	})
}

func TestForwardReportsIndexIfSnapshotCoversEntry(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, f, link := newForwardingCluster(t)
		link.hook = func(send func() ([]byte, error)) ([]byte, error) {
			c.net.SetDrop(l.id, f.id, func(m raft.Message) bool { return m.Type == raft.MsgAppend })
			response, err := send()
			for range 3 {
				c.load(l, 30)
				must(t, l.Compact(c.ctx()))
			}
			synctest.Wait()
			c.net.SetDrop(l.id, f.id, nil)
			return response, err
		}
		result, err := f.Forward(c.ctx(), []byte("once"))
		checkErrorClass(t, err, raft.ErrLeadershipLost)
		if result.Index == 0 {
			t.Error("Forward returned index 0, want the index of the committed entry")
		}
		c.agree(91)
	})
}

func TestForwardToReleasedLeaderIsNotExecuted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, f, _ := newForwardingCluster(t)
		f.messenger.mu.Lock()
		f.messenger.requests = func([]byte) []byte { return []byte{255} } // a kind that the leader does not know
		f.messenger.mu.Unlock()
		_, err := f.Forward(c.ctx(), []byte("never"))
		checkErrorClass(t, err, raft.ErrNotLeader)
		var redirect *NotLeaderError
		if !errors.Is(err, errors.ErrUnsupported) || !errors.As(err, &redirect) || redirect.Leader != l.id {
			t.Errorf("Forward returned %v, want ErrUnsupported and leader %s", err, l.id)
		}
		c.agree(0)
	})
}

func TestProposalFrameFormat(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 1)
		index := c.propose(l, "first").Index + 1
		const one = "\x00\x00\x00\x00\x00\x00\x00\x01"
		const header = "\x05" + one + "senderID" + one + one
		for size := 2; size < len(header); size++ {
			if _, err := (handler{l.Node}).Requested(c.ctx(), l.id, []byte(header[:size])); !errors.Is(err, errFrame) {
				t.Errorf("Requested returned %v for %d bytes, want errFrame", err, size)
			}
		}
		got, err := handler{l.Node}.Requested(c.ctx(), l.id, []byte(header+"second"))
		if want := fmt.Sprintf(`{"index":%d,"term":1}`, index); err != nil || string(got) != want {
			t.Errorf("Requested returned %s, %v; want %s", got, err, want)
		}
	})
}
