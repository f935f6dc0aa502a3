package service

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// idleFor advances both clocks without an entry.
func (b *bench) idleFor(d time.Duration) {
	b.node.skew.Add(int64(d))
	b.node.skipped.Add(int64(d))
}

// loggedTime returns the cluster time of the last applied entry.
func (b *bench) loggedTime() time.Duration {
	b.node.mu.Lock()
	defer b.node.mu.Unlock()
	return time.Duration(b.node.sm.machine.Live().Now())
}

func TestIdleLeaderRecordsClusterTime(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{})
	for i := range time.Duration(2) {
		b.idleFor(policy.IdleTick)
		b.s.TimePassed()
		testenv.Eventually(t, "a tick of the idle leader", func() bool { return b.loggedTime() >= (i+1)*policy.IdleTick })
	}
}

func TestLeaderRecordsClusterTimeBeforeLeaving(t *testing.T) {
	t.Parallel()
	const idle = policy.IdleTick / 2
	for name, leave := range map[string]func(*Service, context.Context) error{"transfer": (*Service).TransferLeadership, "stop": (*Service).Stop} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, Limits{}, Timing{Drain: testenv.Timeout})
			b.idleFor(idle)
			if err := leave(b.s, t.Context()); err != nil && !errors.Is(err, node.ErrTransferFailed) {
				t.Fatalf("%s failed: %v", name, err)
			}
			if got := b.loggedTime(); got < idle {
				t.Errorf("the log ends at cluster time %v after the %s, want at least %v", got, name, idle)
			}
		})
	}
}

const outage = 3 * time.Hour

// afterOutage simulates an earlier leader that issued timestamps, and then a full stop.
func afterOutage(t *testing.T) func(*fakeNode, *Config) {
	return func(f *fakeNode, c *Config) {
		reserveBefore(t, time.Now().UnixNano())(f, c)
		f.skew.Store(int64(outage))
	}
}

// peerClocks simulates two other voters, of which n3 is down.
type peerClocks struct {
	offset   atomic.Int64 // of n2's clock from the leader's
	requests atomic.Int64 // that n2 has responded to
}

func (p *peerClocks) tune(f *fakeNode, c *Config) {
	v := f.version.Load()
	f.config.Store(&raft.Configuration{Members: []raft.Member{
		{ID: 1, Name: "n1", Version: v}, {ID: 2, Name: "n2", Version: v}, {ID: 3, Name: "n3", Version: v}, {ID: 4, Name: "n4", Version: v, Learner: true},
	}})
	respondToProbes(c.Conn, "n2")
	c.RequestPeer = func(_ context.Context, to raft.MemberID, body []byte) ([]byte, error) {
		if to == 3 || string(body) != string(peers.StatusRequest) {
			return nil, errors.New("unreachable")
		}
		wall := f.wall() // the learner always agrees, and must not count
		if to == 2 {
			wall = wall.Add(time.Duration(p.offset.Load()))
			p.requests.Add(1)
		}
		return proto.Marshal(&coorddv1.NodeStatus{WallClock: timestamppb.New(wall)})
	}
}

func TestTimestampsResumeAfterOutage(t *testing.T) {
	t.Parallel()
	for name, members := range map[string]func(*fakeNode, *Config){"one voter": func(*fakeNode, *Config) {}, "three voters": new(peerClocks).tune} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, Limits{}, Timing{}, afterOutage(t), members)
			if o := b.request("ts.window", `{}`); o.Code() != "" {
				t.Errorf("the first ts.window after the outage returned %v, want a timestamp", o)
			}
		})
	}
}

func TestPeriodicJobsResumeAfterOutage(t *testing.T) {
	t.Parallel()
	for name, members := range map[string]func(*fakeNode, *Config){"one voter": func(*fakeNode, *Config) {}, "three voters": new(peerClocks).tune} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, Limits{}, Timing{}, afterOutage(t), members, frozenWall)
			for _, schedule := range []string{`{"per":"3600s"}`, `{"cron":"0 * * * *"}`} {
				o := b.request("lock.once.x", schedule)
				period, _, _ := strings.Cut(o.Str("key"), "/")
				start, err := time.Parse(time.RFC3339, period)
				if now := b.node.wall(); err != nil || now.Sub(start).Abs() > time.Hour {
					t.Errorf("lock.once with %s returned %v after the outage, want a period within an hour of %v", schedule, o, now)
				}
			}
		})
	}
}

func TestLeaderClockIsRejectedUntilQuorumAgrees(t *testing.T) {
	t.Parallel()
	var peers peerClocks
	peers.offset.Store(-int64(outage))
	b := newBench(t, Limits{}, Timing{}, afterOutage(t), peers.tune)
	if peers.requests.Load() == 0 {
		t.Error("the leader serves without a request for the clock of n2, want at least one")
	}
	b.request("ts.window", `{}`).Coded(t, "TIME_OVERFLOW")
	b.request("lock.once.x", `{"per":"3600s"}`).Coded(t, "TIME_OVERFLOW")
	peers.offset.Store(0)
	testenv.Eventually(t, "a timestamp", func() bool { return b.request("ts.window", `{}`).Code() == "" })
}

func TestLeaderWithWrongClockHandsOver(t *testing.T) {
	t.Parallel()
	for name, atElection := range map[string]bool{"at the election": true, "during the term": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var responses atomic.Int64
			b := newBench(t, Limits{}, Timing{}, new(peerClocks).tune, func(f *fakeNode, c *Config) {
				if atElection {
					f.skew.Store(int64(10 * time.Minute))
				}
				c.RequestPeer = func(_ context.Context, _ raft.MemberID, body []byte) ([]byte, error) {
					if string(body) == string(peers.HealthRequest) {
						return proto.Marshal(&coorddv1.ProbeReply{Healthy: true})
					}
					responses.Add(1)
					return proto.Marshal(&coorddv1.NodeStatus{WallClock: timestamppb.Now()})
				}
			})
			testenv.Eventually(t, "a comparison of the clocks", func() bool { return responses.Load() > 0 })
			b.node.skew.Store(int64(10 * time.Minute))
			testenv.Eventually(t, "a transfer", func() bool { return b.node.transfers.Load() > 0 })
		})
	}
}

func TestQuorumOfClocksDoesNotUnblockRestoredTimestamps(t *testing.T) {
	t.Parallel()
	restore := func(f *fakeNode, _ *Config) { check(t, f.sm.machine.Renew(machine.Renewal{Domain: 40001})) }
	b := newBench(t, Limits{}, Timing{}, afterOutage(t), restore)
	b.request("ts.window", `{}`).Coded(t, "RESTORED")
}

func TestPeerStatusReportsTheClockOfEntries(t *testing.T) {
	t.Parallel()
	b := newBench(t, Limits{}, Timing{}, frozenWall)
	b.node.skew.Store(int64(outage))
	body, err := b.s.HandlePeerRequest(t.Context(), 2, peers.StatusRequest)
	check(t, err)
	var st coorddv1.NodeStatus
	check(t, proto.Unmarshal(body, &st))
	if got, want := st.WallClock.AsTime(), b.node.wall(); !got.Equal(want) {
		t.Errorf("the status for a peer has the clock %v, want %v", got, want)
	}
}
