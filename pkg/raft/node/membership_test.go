package node

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// A member that was added but never started must not be reported as recently contacted.
func TestMemberAddedHasNoContactUntilItResponds(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 1)
		must(t, one.AddMember(c.ctx(), c.members[1], AddOptions{Learner: true}))
		time.Sleep(2 * statusPeriod) // virtual time
		if got := one.peer(2).LastContact; got >= 0 {
			t.Errorf("member that never started has last contact %v ago", got)
		}
		<-c.startOne(2).Ready()
		time.Sleep(2 * statusPeriod) // virtual time
		if got := one.peer(2).LastContact; got < 0 || got > time.Second {
			t.Errorf("last contact of a running member: %v", got)
		}
		must(t, one.ReplaceMember(c.ctx(), 2, ""))
		time.Sleep(2 * statusPeriod) // virtual time
		if got := one.peer(2).LastContact; got >= 0 {
			t.Errorf("replaced member that has not restarted has last contact %v ago", got)
		}
	})
}

func TestMemberChangeValidation(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		f := c.others(l)[0]
		c.voters(l, 3)
		before := l.Status().Active
		fresh := raft.Member{ID: 9, Name: "n9", Address: "host9"}
		for _, c := range []struct {
			what string
			do   func() error
			want error
		}{
			{"adding an ID that is there", func() error { return l.AddMember(c.ctx(), raft.Member{ID: f.id, Name: "x"}, AddOptions{}) }, raft.ErrMemberExists},
			{"adding a name that is there", func() error { return l.AddMember(c.ctx(), raft.Member{ID: 9, Name: "n1"}, AddOptions{}) }, raft.ErrMemberExists},
			{"removing an unknown member", func() error { return l.RemoveMember(c.ctx(), 9) }, raft.ErrNoMember},
			{"replacing an unknown member", func() error { return l.ReplaceMember(c.ctx(), 9, "") }, raft.ErrNoMember},
			{"promoting an unknown member", func() error { return l.PromoteMember(c.ctx(), 9) }, raft.ErrNoMember},
			{"making an unknown member a standby", func() error { return l.SetMemberStandby(c.ctx(), 9, true) }, raft.ErrNoMember},
			{"updating an unknown member", func() error { return l.UpdateMember(c.ctx(), fresh) }, raft.ErrNoMember},
			{"adding on a follower", func() error { return f.AddMember(c.ctx(), fresh, AddOptions{}) }, raft.ErrNotLeader},
			{"removing on a follower", func() error { return f.RemoveMember(c.ctx(), l.id) }, raft.ErrNotLeader},
		} {
			if err := c.do(); !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", c.what, err, c.want)
			}
		}
		if err := l.ReplaceMember(c.ctx(), l.id, ""); err == nil {
			t.Error("the leader replaced itself")
		}
		time.Sleep(2 * statusPeriod) // virtual time
		if after := l.Status().Active; len(after.Members) != len(before.Members) || l.Status().Proposed != nil {
			t.Errorf("rejected changes modified the configuration: %+v", after)
		}
	})
}

func TestMemberRemoveKeepsLastVoter(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 1)
		for _, err := range []error{l.RemoveMember(c.ctx(), 1), l.Leave(c.ctx()), l.EnableStandby(c.ctx())} {
			if !errors.Is(err, raft.ErrLastVoter) {
				t.Errorf("%v, want %v", err, raft.ErrLastVoter)
			}
		}
		c.load(l, 3)
	})
}

func TestMemberChangeIsRejectedWhileOneIsPending(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		c.voters(l, 3)
		for _, f := range c.others(l) {
			c.net.SetDrop(l.id, f.id, func(m raft.Message) bool { return m.Type == raft.MsgAppend })
		}
		first := make(chan error, 1)
		go func() {
			first <- l.AddMember(c.ctx(), raft.Member{ID: 9, Name: "n9", Address: "host9"}, AddOptions{Learner: true})
		}()
		synctest.Wait()
		if err := l.RemoveMember(c.ctx(), c.others(l)[0].id); !errors.Is(err, raft.ErrChangePending) {
			t.Errorf("a second change: %v", err)
		}
		if s := l.Status(); s.Proposed == nil || len(s.Active.Members) != 3 {
			t.Errorf("active and proposed: %+v, %+v", s.Active, s.Proposed)
		}
		c.net.HealAll()
		must(t, <-first)
		if err := l.RemoveMember(c.ctx(), 9); err != nil {
			t.Errorf("the next change: %v", err)
		}
	})
}

func TestLearnerAddAndPromote(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		c.load(one, 20)
		c.members = append(c.members, raft.Member{ID: 4, Name: "n4", Address: "host4"})
		must(t, one.AddMember(c.ctx(), c.members[3], AddOptions{Learner: true}))
		four := c.startOne(4)
		<-four.Ready() // a permanent learner is ready without promotion
		c.agree(20)
		if s := four.Status(); s.Role != raft.Learner || len(s.Active.Voters()) != 3 || s.Active.SetVoters != 3 {
			t.Errorf("the learner: %+v", s)
		}
		must(t, one.PromoteMember(c.ctx(), 4))
		c.voters(four, 4)
		if err := one.PromoteMember(c.ctx(), 4); err != nil {
			t.Errorf("promoting a voter: %v", err)
		}
		if s := one.Status(); s.Active.SetVoters != 4 {
			t.Errorf("%d voters set", s.Active.SetVoters)
		}
	})
}

func TestLearnerLaggingIsNotPromoted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 1, 1)
		c.change = func(cfg *Config) { cfg.Members, cfg.Join, cfg.Address = nil, []string{"host1"}, "host2" }
		c.members = append(c.members, raft.Member{ID: 2, Name: "n2", Address: "host2"})
		// No round with new entries ends within an election timeout.
		c.net.SetDelay(1, 2, 400*time.Millisecond)
		two := c.startOne(2)
		var stop atomic.Bool
		loaded := make(chan struct{})
		go func() {
			defer close(loaded)
			for !stop.Load() {
				c.propose(one, "x")
				time.Sleep(10 * time.Millisecond) // virtual time: moderate load
			}
		}()
		time.Sleep(2 * time.Second) // virtual time: the learner is catching up
		if m, _ := two.Status().Active.Member(2); !m.Promote || two.Status().Ready {
			t.Errorf("during catch-up: %+v, ready: %v", m, two.Status().Ready)
		}
		err := one.await(c.ctx(), func() bool {
			m, ok := one.loop.active.Member(2)
			return ok && m.Learner && !m.Promote
		})
		if err != nil {
			t.Fatalf("the slow member: %v, %+v", err, one.Status())
		}
		if err := one.PromoteMember(c.ctx(), 2); !errors.Is(err, ErrNotCaughtUp) {
			t.Errorf("promoting a slow member: %v", err)
		}
		c.net.HealAll()
		stop.Store(true)
		<-loaded
		if err := one.PromoteMember(c.ctx(), 2); err != nil {
			t.Errorf("promoting the member after it sped up: %v", err)
		}
		<-two.Ready()
		c.voters(two, 2)
	})
}

func TestLeaderRemovesItself(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		c.load(one, 5)
		must(t, one.RemoveMember(c.ctx(), 1))
		rest := c.others(one)
		l := c.leader(rest...)
		c.voters(l, 2)
		if err := one.await(c.ctx(), func() bool { return one.loop.soft.Removed && one.loop.soft.Role == raft.Standby }); err != nil {
			t.Errorf("the former leader: %+v", one.Status())
		}
		if _, err := one.Propose(c.ctx(), []byte("x")); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("a proposal to the former leader: %v", err)
		}
		one.kill()
		c.load(l, 5)
		c.agree(10)
	})
}

func TestStandbyLeaderTransfers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		must(t, one.EnableStandby(c.ctx()))
		l := c.leader(c.others(one)...)
		if err := one.await(c.ctx(), func() bool { return one.loop.soft.Role == raft.Standby }); err != nil {
			t.Fatalf("the standby: %+v", one.Status())
		}
		c.load(l, 5)
		c.agree(5)
		must(t, one.RevertToNormal(c.ctx()))
		if s := one.Status(); s.Role != raft.Follower {
			t.Errorf("reverted: %+v", s)
		}
		if err := l.TransferLeadership(c.ctx(), 1); err != nil {
			t.Error(err)
		}
	})
}

func TestStandbyAtStartCanBeReverted(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.Standby = cfg.ID == 3 })
		three := c.nodes[3]
		<-three.Ready()
		if s := three.Status(); s.Role != raft.Standby {
			t.Fatalf("started on standby: %+v", s)
		}
		must(t, three.RevertToNormal(c.ctx()))
		if err := l.TransferLeadership(c.ctx(), 3); err != nil {
			t.Errorf("after it was reverted: %v", err)
		}
	})
}

// Any member can change its metadata while it is running.
func TestMetadataChangesWhileANodeRuns(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.start()
		for _, zone := range []string{"a", "b"} {
			for _, m := range c.running() {
				m.SetMetadata(map[string]string{"zone": zone})
			}
			for _, m := range c.running() {
				err := m.await(c.ctx(), func() bool {
					with := 0
					for _, o := range m.loop.active.Members {
						if o.Metadata["zone"] == zone {
							with++
						}
					}
					return with == 3
				})
				if err != nil {
					t.Fatalf("zone %s: %v: %+v", zone, err, m.Status().Active)
				}
			}
		}
	})
}

func TestMemberRecordsFollowSettings(t *testing.T) {
	virtual(t, func(t *testing.T) {
		version := uint32(1)
		c := newCluster(t, 3)
		var reported atomic.Uint32
		zone := "a"
		c.change = func(cfg *Config) {
			cfg.Version = version
			cfg.Address = fmt.Sprintf("host%d", cfg.ID)
			cfg.Metadata = map[string]string{"zone": zone}
			cfg.OnStart = func(n *Node, metadata map[string]string) { metadata["name"] = n.cfg.Name }
			cfg.OnVersion = reported.Store
		}
		c.start()
		reached := func(m *member, version uint32, zones int) {
			t.Helper()
			err := m.await(c.ctx(), func() bool {
				c, with := &m.loop.active, 0
				for i := range c.Members {
					if maps.Equal(c.Members[i].Metadata, map[string]string{"zone": zone, "name": c.Members[i].Name}) {
						with++
					}
				}
				return c.Version == version && with == zones
			})
			if err != nil {
				t.Fatalf("%v: %+v", err, m.Status().Active)
			}
		}
		for _, m := range c.running() {
			reached(m, 1, 3)
			if m.ClusterVersion() != 1 {
				t.Errorf("node %d allows version %d", m.id, m.ClusterVersion())
			}
		}
		if reported.Load() != 1 {
			t.Errorf("OnVersion reported version %d, want 1", reported.Load())
		}
		// Rolling upgrade: the version rises when the last member has restarted.
		version, zone = 2, "b"
		for i, id := range []raft.MemberID{1, 2, 3} {
			m := c.nodes[id]
			must(t, m.Stop(c.ctx()))
			m = c.restart(m)
			want := uint32(1)
			if i == 2 {
				want = 2
			}
			reached(m, want, i+1)
		}
	})
}

func TestMemberIsFoundAtNewAddress(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		three := c.nodes[3]
		three.kill()
		c.change = func(cfg *Config) {
			cfg.Members, cfg.Address = nil, "elsewhere"
			// The default transport uses host3; listen on another address instead.
			cfg.Transport = c.net.New(inmem.Config{Address: "elsewhere"})
		}
		three = c.restart(three)
		<-three.Ready()
		c.load(one, 5)
		c.agree(5)
		if m, _ := one.Status().Active.Member(3); m.Address != "elsewhere" {
			t.Errorf("recorded as %+v", m)
		}
	})
}

func TestBootstrapRequiresIdenticalLists(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.change = func(cfg *Config) {
			cfg.ClusterHash = [16]byte{1}
			if cfg.ID == 3 { // has a different member list
				cfg.Members = append([]raft.Member{}, c.members[:2]...)
				cfg.Members = append(cfg.Members, raft.Member{ID: 3, Name: "n3"}, raft.Member{ID: 4, Name: "n4", Address: "host4"})
				cfg.ClusterHash = [16]byte{2}
			}
		}
		c.start()
		time.Sleep(10 * time.Second) // virtual time
		for _, m := range c.running() {
			s := m.Status()
			if s.Leader != 0 || s.Term != 0 || !s.Blank {
				t.Errorf("node %d went ahead: %+v", m.id, s)
			}
			if m.id == 3 && (len(s.RefusedBy) == 0 || !strings.HasPrefix(s.RefusedBy[0], "n1: ") || !strings.Contains(s.RefusedBy[0], "different member lists (node.Config.Members)")) {
				t.Errorf("node 3 has RefusedBy %q", s.RefusedBy)
			}
		}
	})
}

func TestMemberEvents(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		events, cancel := one.Events()
		defer cancel()
		seen := func(what string, suits func(Event) bool) {
			t.Helper()
			for limit := c.ctx(); ; {
				select {
				case e := <-events:
					if suits(e) {
						return
					}
				case <-limit.Done():
					t.Fatalf("no event: %s", what)
				}
			}
		}
		c.net.Isolate(3)
		seen("unreachable", func(e Event) bool { return e.Kind == EventStatus && e.Member.ID == 3 && !e.Reachable })
		c.net.Rejoin(3)
		seen("reachable", func(e Event) bool { return e.Kind == EventStatus && e.Member.ID == 3 && e.Reachable })
		before := one.Status().ActiveIndex
		must(t, one.RemoveMember(c.ctx(), 3))
		seen("removed", func(e Event) bool { return e.Kind == EventMemberRemoved && e.Member.ID == 3 })
		seen("configuration", func(e Event) bool { return e.Kind == EventConfiguration && e.ConfigIndex > before })
		must(t, one.AddMember(c.ctx(), c.members[2], AddOptions{Learner: true}))
		seen("added", func(e Event) bool { return e.Kind == EventMemberAdded && e.Member.ID == 3 })
	})
}

func TestHooksCoverLifecycle(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var events <-chan Event
		var stopped atomic.Bool
		_, l := newClusterWithLeader(t, 1, func(cfg *Config) {
			cfg.OnStart = func(n *Node, _ map[string]string) { events, _ = n.Events() }
			cfg.OnStop = func(n *Node) { stopped.Store(n.Status().Role != raft.Leader) }
		})
		must(t, l.Stop(t.Context()))
		if !stopped.Load() {
			t.Error("OnStop was not called, or was called before the node finished its work")
		}
		var kinds []EventKind
		leading := false
		for e := range events {
			kinds = append(kinds, e.Kind)
			leading = leading || e.Leading
		}
		if kinds[0] != EventState || !leading {
			t.Errorf("the subscription saw %v", kinds)
		}
	})
}
