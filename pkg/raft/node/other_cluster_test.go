package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// startSole starts a node as the only member of a new cluster. join lists its join addresses.
func (c *cluster) startSole(id raft.MemberID, join ...string) *member {
	c.t.Helper()
	c.change = func(cfg *Config) {
		cfg.Address = fmt.Sprintf("host%d", id)
		cfg.Members = []raft.Member{{ID: id, Name: cfg.Name, Address: cfg.Address}}
		cfg.Join = join
	}
	m := c.leader(c.startOne(id))
	c.propose(m, "a")
	return m
}

// restartJoining restarts a stopped node with only join addresses.
func (c *cluster) restartJoining(m *member, join ...string) *member {
	c.t.Helper()
	c.change = func(cfg *Config) {
		cfg.Address = fmt.Sprintf("host%d", m.id)
		cfg.Members = nil
		cfg.Join = join
	}
	return c.restart(m)
}

// startJoining is like restartJoining, but returns the result of Start, and stops the node.
func (c *cluster) startJoining(m *member, log storage.Log, join ...string) error {
	address := fmt.Sprintf("host%d", m.id)
	n, err := Start(Config{ID: m.id, Address: address, Join: join, Log: log, StateMachine: &fakeMachine{},
		Transport: c.net.New(inmem.Config{Address: address})})
	if err != nil {
		return err
	}
	return n.Stop(c.ctx())
}

// wantResults lets several checks pass, and then compares the result of each node.
func wantResults(t *testing.T, want map[*member]error) {
	t.Helper()
	time.Sleep(20 * time.Second) // virtual
	for m, cause := range want {
		if err := m.Err(); !errors.Is(err, cause) {
			t.Errorf("Err of member %v returned %v, want %v", m.id, err, cause)
		}
	}
}

func TestSoleMemberDoesNotStartBesideAnotherCluster(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 2)
		// The trial comes first, so only its running time shows that it is the younger cluster.
		tried := c.startSole(2)
		tried.kill()
		time.Sleep(time.Hour)
		production := c.startSole(1)
		time.Sleep(time.Minute)

		log := tried.log.(*storage.Memory).Reopen()
		before := log.State()
		err := c.startJoining(tried, log, "host7", "host1")
		if !errors.Is(err, ErrOtherCluster) {
			t.Fatalf("Start returned %v, want ErrOtherCluster", err)
		}
		for _, want := range []string{"host1", production.Status().ClusterID.String(), "move the directory aside"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("Start returned %q, want a text with %q", err, want)
			}
		}
		if after := log.Reopen().State(); after.Last != before.Last || after.HardState != before.HardState {
			t.Errorf("Start changed the log to %+v, want %+v", after, before)
		}
		if members := production.Status().Active.Members; len(members) != 1 {
			t.Errorf("the probed cluster has the members %v, want only its own", members)
		}
	})
}

// failingProbes is a transport whose first announcements fail.
type failingProbes struct {
	transport.Transport
	err  error
	left atomic.Int32
}

func (f *failingProbes) Announce(ctx context.Context, address string, body []byte) ([]byte, error) {
	if f.left.Add(-1) >= 0 {
		return nil, f.err
	}
	return f.Transport.Announce(ctx, address, body)
}

func TestSoleMemberRetriesProbeBeforeItServes(t *testing.T) {
	handshake := &transport.Refusal{Kind: transport.RejectTLS, Text: "closed by peer"}
	for name, test := range map[string]struct {
		err      error
		failures int32
		want     error
		within   time.Duration
	}{
		"reset":                   {syscall.ECONNRESET, 3, ErrOtherCluster, time.Second},
		"closed in TLS handshake": {handshake, 3, ErrOtherCluster, time.Second},
		"network not up yet":      {syscall.ENETUNREACH, 8, ErrOtherCluster, clusterCheckTimeout},
		"no response":             {syscall.ECONNRESET, 1000, nil, clusterCheckTimeout},
		"no node":                 {syscall.ECONNREFUSED, 1000, nil, 0},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 2)
				c.startSole(1)
				time.Sleep(time.Minute)
				tried := c.startSole(2)
				tried.kill()
				probes := &failingProbes{Transport: c.net.New(inmem.Config{Address: "host2"}), err: test.err}
				probes.left.Store(test.failures)

				began := time.Now()
				n, err := Start(Config{ID: 2, Address: "host2", Join: []string{"host1"}, StateMachine: &fakeMachine{},
					Log: tried.log.(*storage.Memory).Reopen(), Transport: probes})
				if took := time.Since(began); !errors.Is(err, test.want) || took > test.within {
					t.Errorf("Start returned %v after %v, want %v within %v", err, took, test.want, test.within)
				}
				if err == nil {
					if err := n.Stop(c.ctx()); err != nil {
						t.Errorf("Stop returned %v, want nil", err)
					}
				}
			})
		})
	}
}

func TestSoleMemberYieldsToYoungerClusterWithQuorum(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		tried := c.startSole(4)
		time.Sleep(time.Hour)
		c.propose(tried, "b")
		tried.kill()
		c.change = nil
		c.start().leader(c.nodes[1], c.nodes[2], c.nodes[3])
		time.Sleep(time.Second)
		err := c.startJoining(tried, tried.log.(*storage.Memory).Reopen(), "host2")
		if !errors.Is(err, ErrOtherCluster) {
			t.Errorf("Start returned %v, want ErrOtherCluster", err)
		}
	})
}

func TestSoleMemberServesUntilJoinAddressResponds(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 2)
		production := c.startSole(1)
		time.Sleep(time.Hour)
		c.propose(production, "b")
		production.kill()
		tried := c.startSole(2)
		tried.kill()

		tried = c.leader(c.restartJoining(tried, "host1"))
		wantResults(t, map[*member]error{tried: nil})
		c.propose(tried, "b")
		// Each node lists the other, and only the younger one stops.
		production = c.restartJoining(production, "host2")
		wantResults(t, map[*member]error{tried: ErrOtherCluster, production: nil})
	})
}

func TestTrialNodeDoesNotStopOlderSoleMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 2)
		production := c.startSole(1, "host1", "host2")
		time.Sleep(time.Minute)
		trial := c.startSole(2)
		c.load(trial, 300)
		wantResults(t, map[*member]error{trial: nil, production: nil})

		// The trial node now calls the production node as one of its own members.
		ctx, cancel := context.WithTimeout(c.ctx(), 5*time.Second)
		defer cancel()
		err := trial.AddMember(ctx, raft.Member{ID: 1, Name: "n1", Address: "host1"}, AddOptions{Learner: true})
		if _, listed := trial.Status().Active.Member(1); !listed {
			t.Fatalf("AddMember returned %v without adding the member, want a learner", err)
		}
		wantResults(t, map[*member]error{trial: nil, production: nil})
	})
}

func TestRemainderOfTrialClusterDoesNotStopSoleMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		two := c.nodes[2]
		for _, m := range []*member{c.nodes[3], two, one} {
			m.kill()
		}
		production := c.startSole(1)
		time.Sleep(time.Hour)
		c.restartJoining(two)
		wantResults(t, map[*member]error{production: nil})
	})
}

// restorableMachine reports whether its state was restored.
type restorableMachine struct {
	*fakeMachine
	restored bool
}

func (m restorableMachine) Restored() bool { return m.restored }

func TestSoleMemberWithSnapshotStopsOnlyIfNeverRestored(t *testing.T) {
	for name, tc := range map[string]struct {
		wrap func(*fakeMachine) StateMachine
		want error
	}{
		"unknown":   {func(m *fakeMachine) StateMachine { return m }, nil},
		"restored":  {func(m *fakeMachine) StateMachine { return restorableMachine{m, true} }, nil},
		"compacted": {func(m *fakeMachine) StateMachine { return restorableMachine{m, false} }, ErrOtherCluster},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 2)
				production := c.startSole(1)
				time.Sleep(time.Hour)
				c.propose(production, "b")
				production.kill()
				c.change = func(cfg *Config) {
					cfg.Members = []raft.Member{{ID: 2, Name: "n2", Address: "host2"}}
					cfg.Join = []string{"host1"}
					cfg.StateMachine = tc.wrap(cfg.StateMachine.(*fakeMachine))
				}
				sole := c.leader(c.startOne(2))
				sole.base.Store(1) // as after a restore or a compaction
				c.restartJoining(production)
				wantResults(t, map[*member]error{sole: tc.want})
			})
		})
	}
}

// A caller that cannot be probed is known only from its handshake.
func TestUnconfirmedCallerStopsSoleMemberOnlyWithLongerLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		_, one := grown(t, 1, 1)
		caller := transport.Identity{Member: 2, Cluster: raft.ClusterID{9}, Address: "host9", Mark: raft.Mark{Last: 1000}}
		rejection := &transport.Refusal{Kind: transport.RejectCluster}
		otherName, uninitialized, similar := caller, caller, caller
		otherName.NameHash = [16]byte{1}
		uninitialized.Cluster = raft.ClusterID{}
		similar.Mark.Last = 20
		handler{one.Node}.TurnedAway(caller, &transport.Refusal{Kind: transport.RejectMember})
		for _, harmless := range []transport.Identity{otherName, uninitialized, similar} {
			handler{one.Node}.TurnedAway(harmless, rejection)
			wantResults(t, map[*member]error{one: nil})
		}
		one.base.Store(1) // as after a restore
		handler{one.Node}.TurnedAway(caller, rejection)
		wantResults(t, map[*member]error{one: nil})
		one.base.Store(0)
		handler{one.Node}.TurnedAway(caller, rejection)
		wantResults(t, map[*member]error{one: ErrOtherCluster})
	})
}
