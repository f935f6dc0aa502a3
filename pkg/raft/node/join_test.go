package node

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// TestJoinLogsUnreachableAddresses starts a node whose join addresses are unreachable. The node
// must log the failure immediately, repeat it rarely, and log its eventual admission.
func TestJoinLogsUnreachableAddresses(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.joining(1)
		also, log := c.change, &logged{}
		c.change = func(cfg *Config) {
			also(cfg)
			if cfg.ID == 2 {
				// A shared list that includes the node's own address.
				cfg.Join = []string{"host2", "nowhere", "host1"}
				cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
			}
		}
		two := c.startOne(2)
		time.Sleep(2 * time.Second) // virtual time
		for _, address := range []string{"nowhere", "host1"} {
			if n := log.count("[WARN]  failed to join; retrying: address=" + address); n != 1 {
				t.Errorf("got %d lines about unreachable address %s, want 1:\n%s", n, address, log.text.String())
			}
		}
		time.Sleep(15 * time.Minute)
		if n := log.count("failed to join"); n != 4 {
			t.Errorf("%d lines after a quarter of an hour:\n%s", n, log.text.String())
		}
		c.leader(c.startOne(1))
		<-two.Ready()
		if log.count("[INFO]  cluster admitted this node: how=\"join request sent to host1\"") != 1 {
			t.Errorf("admission was not logged:\n%s", log.text.String())
		}
	})
}

// TestJoinRejectsDuplicateMemberName starts a second node with the name of each healthy member.
// Whether that node joins or has the static member list, the error must not advise replacing the
// member.
func TestJoinRejectsDuplicateMemberName(t *testing.T) {
	t.Parallel()
	for name, joins := range map[string]bool{"it joins": true, "it has the list": false} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l := newClusterWithLeader(t, 3)
				c.voters(l, 3)
				c.recorded(l)
				for _, id := range []raft.MemberID{l.id, c.others(l)[0].id} {
					well := c.nodes[id]
					c.change = func(cfg *Config) {
						cfg.Address = "another"
						cfg.Transport = c.net.New(inmem.Config{Address: "another"})
						if joins {
							cfg.Members, cfg.Join = nil, []string{"host1", "host2", "host3"}
						}
					}
					second := c.startOne(id)
					c.nodes[id] = well
					time.Sleep(20 * time.Second) // virtual time
					s := second.Status()
					reported := s.Joining + strings.Join(s.RefusedBy, " ")
					if want := "is already running on another machine at " + l.Status().Active.Members[id-1].Address + ": start this node with a unique name"; !strings.Contains(reported, want) || strings.Contains(reported, "Node.ReplaceMember") {
						t.Errorf("duplicate of member %d reports %q", id, reported)
					}
					second.kill()
				}
			})
		})
	}
}

// The need for an announcement depends only on the node's current state, not on its history.
func TestAnnouncementFollowsCurrentState(t *testing.T) {
	t.Parallel()
	own, other := raft.Incarnation{1}, raft.Incarnation{2}
	with := func(ms ...raft.Member) raft.Configuration {
		return raft.Configuration{Members: append([]raft.Member{{ID: 1}}, ms...)}
	}
	self := raft.Member{ID: 2, Incarnation: own, Address: "here"}
	moved, lost := self, self
	moved.Address, lost.Incarnation = "elsewhere", other
	a := &announcer{n: &Node{cfg: Config{ID: 2, Address: "here"}, startupState: storage.State{Incarnation: own}}, joins: true}
	for _, step := range []struct {
		name   string
		view   view
		silent bool
	}{
		{"nothing known yet", view{}, false},
		{"not a member", view{config: with(), active: with()}, false},
		{"taken in, not committed", view{config: with(self), active: with()}, true},
		{"and rolled back with its leader", view{config: with(), active: with()}, false},
		{"taken in", view{config: with(self), active: with(self)}, true},
		{"with an old address", view{config: with(moved), active: with(moved)}, false},
		{"removal in progress", view{config: with(), active: with(self)}, true},
		{"removal rolled back", view{config: with(self), active: with(self)}, true},
		{"removed", view{config: with(), active: with(), soft: raft.SoftState{Removed: true}}, true},
		{"another directory is on record", view{config: with(lost), active: with(lost)}, false},
	} {
		if got := a.upToDate(&step.view); got != step.silent {
			t.Errorf("%s: silent %v", step.name, got)
		}
	}
	a.joins = false
	if v := (&view{config: with(), active: with()}); !a.upToDate(v) {
		t.Error("node without join addresses tries to join")
	}
}

// A member that rejoins after an automatic removal must not lower SetVoters while other members are
// still missing.
func TestJoinDoesNotLowerVoterTarget(t *testing.T) {
	t.Parallel()
	c := raft.Configuration{SetVoters: 7}
	for id := raft.MemberID(1); id <= 7; id++ {
		c.Members = append(c.Members, raft.Member{ID: id})
	}
	for _, id := range []raft.MemberID{5, 6, 7} {
		var err error
		if c, err = removingFailed(id)(c); err != nil {
			t.Fatal(err)
		}
	}
	back := announcement{ID: 7, Name: "n7", Address: "host7", Incarnation: raft.Incarnation{7}}
	c, err := back.record(c)
	if m, ok := c.Member(7); err != nil || !ok || !m.Promote || len(c.Members) != 5 || c.SetVoters != 7 {
		t.Errorf("with a member that came back: %v, %+v", err, c)
	}
	if canRemove(&c, 4) {
		t.Error("a fourth voter of seven is removable")
	}
}

// recorded waits until a node's committed configuration has an incarnation for every member.
func (c *cluster) recorded(m *member) {
	c.t.Helper()
	err := m.await(c.ctx(), func() bool {
		for _, o := range m.loop.active.Members {
			if o.Incarnation.IsZero() {
				return false
			}
		}
		return m.loop.activeIndex > 0
	})
	if err != nil {
		c.t.Fatalf("%v: %+v", err, m.Status().Active)
	}
}

// replace retires a member's data directory without waiting for its successor.
func (c *cluster) replace(l *member, id raft.MemberID) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx(), 100*time.Millisecond)
	defer cancel()
	if err := l.ReplaceMember(ctx, id, ""); !errors.Is(err, context.DeadlineExceeded) {
		c.t.Fatalf("replacing stopped member %d: %v", id, err)
	}
}

// TestDirectoryReplacedIsNotified starts a replaced member on its old data directory, both before
// and after a new directory has taken over.
func TestDirectoryReplacedIsNotified(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		c.recorded(l)
		gone := c.others(l)[0]
		gone.kill()
		c.replace(l, gone.id)
		reported := func(when string) {
			t.Helper()
			old := c.restart(gone)
			time.Sleep(10 * time.Second) // virtual time
			s := old.Status()
			if len(s.RefusedBy) != 2 || s.Leader != 0 || s.Ready {
				t.Fatalf("%s: %+v", when, s)
			}
			for _, why := range s.RefusedBy {
				if !strings.Contains(why, "was replaced") || !strings.Contains(why, "empty data directory and node.Config.Join") {
					t.Errorf("%s: got reason %q", when, why)
				}
			}
			old.kill()
			gone = old
		}
		reported("before there is another directory")
		fresh := c.startOne(gone.id)
		<-fresh.Ready()
		c.voters(l, 3)
		fresh.kill()
		reported("beside another directory")
		<-c.restart(fresh).Ready()
		if now := c.leader(); now != l {
			t.Errorf("leader is %d, want %d", now.id, l.id)
		}
	})
}

// TestMemberReplaceUncommittedRejectsNoPeer stops a leader that has appended the replacement of
// another member only to its own log. That member becomes the next leader, and must be able to
// repair the former leader's log.
func TestMemberReplaceUncommittedRejectsNoPeer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		c.recorded(l)
		rest := c.others(l)
		next, third := rest[0], rest[1]
		c.net.Isolate(l.id)
		c.replace(l, next.id)
		if p := l.Status().Proposed; p == nil {
			t.Fatalf("nothing is proposed: %+v", l.Status())
		}
		l.kill()
		c.net.Rejoin(l.id)
		if c.leader(next, third) != next {
			must(t, third.TransferLeadership(c.ctx(), next.id))
		}
		c.propose(c.leader(next), "without the former leader")
		back := c.restart(l)
		c.barrier(back)
		if s := back.Status(); s.Proposed != nil || len(s.Active.Voters()) != 3 {
			t.Errorf("the former leader has %+v", s)
		}
	})
}

// The rejection tells the node to start with an empty directory: replacing the member again would
// change nothing.
func TestDirectoryReplacedAnnouncementIsRejected(t *testing.T) {
	t.Parallel()
	old := raft.Incarnation{1}
	conf := raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1"}, {ID: 2, Name: "n2", Former: old, Learner: true, Promote: true}}}
	a := announcement{ID: 2, Name: "n2", Incarnation: old}
	if _, err := a.record(conf); err == nil || !strings.Contains(err.Error(), "empty data directory and --join") || errors.Is(err, errOtherDirectory) {
		t.Errorf("unexpected error %v", err)
	}
}

// TestStandbyIsRecorded starts one of three members as a standby. The configuration must record
// this, so that the standby is never a transfer target and the last electable member cannot be
// removed.
func TestStandbyIsRecorded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) {
			// The static list marks it too, as in the daemon.
			if cfg.Standby = cfg.ID == 2; cfg.Standby {
				cfg.Members = slices.Clone(cfg.Members)
				cfg.Members[1].Standby = true
			}
		})
		for _, m := range c.running() {
			if err := m.await(c.ctx(), func() bool { self, _ := m.loop.active.Member(2); return self.Standby }); err != nil {
				t.Fatalf("node %d has not recorded the standby: %v, %+v", m.id, err, m.Status().Active)
			}
		}
		for range 4 {
			must(t, l.TransferLeadership(c.ctx(), 0))
			if l = c.leader(c.nodes[1], c.nodes[3]); l.id == 2 {
				t.Fatal("a standby leads")
			}
		}
		other := c.nodes[4-l.id]
		must(t, l.RemoveMember(c.ctx(), other.id))
		if err := l.RemoveMember(c.ctx(), l.id); !errors.Is(err, raft.ErrLastVoter) {
			t.Fatalf("removing the last electable member: %v", err)
		}
		// An operator's change is final: the configuration takes precedence, even before the member
		// knows that it is committed.
		known := c.barrier(l)
		c.net.SetDrop(l.id, 2, func(m raft.Message) bool {
			return (m.Type == raft.MsgAppend || m.Type == raft.MsgHeartbeat) && m.Commit > known
		})
		must(t, l.SetMemberStandby(c.ctx(), 2, false))
		if err := l.TransferLeadership(c.ctx(), 2); err != nil {
			t.Fatalf("to a former standby: %v", err)
		}
		c.leader(c.nodes[2])
		if self, _ := c.nodes[2].Status().Active.Member(2); self.Standby || c.nodes[2].announceStandby.Load() {
			t.Errorf("member announced standby again: %+v", self)
		}
		time.Sleep(time.Second) // virtual time: it must remain leader
		if s := c.nodes[2].Status(); !s.Leading {
			t.Errorf("member transferred leadership away: leader %v, term %d", s.Leader, s.Term)
		}
	})
}

// TestJoinAsStandby verifies that a joining standby is recorded as such from the start.
func TestJoinAsStandby(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.joining(1)
		also := c.change
		c.change = func(cfg *Config) { also(cfg); cfg.Standby = cfg.ID == 2 }
		one := c.startOne(1)
		c.leader(one)
		two := c.startOne(2)
		<-two.Ready()
		if s := two.Status(); s.Role != raft.Standby || !s.Active.Members[1].Standby || s.Active.Members[1].Learner {
			t.Errorf("joining node: %v, %+v", s.Role, s.Active.Members)
		}
	})
}

// TestAdmissionKeepsVoterTarget verifies that SetVoters is preserved when a removed member rejoins,
// and when a member is replaced while others are missing.
func TestAdmissionKeepsVoterTarget(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 4, 2)
		if _, err := one.change(c.ctx(), false, func(c raft.Configuration) (raft.Configuration, error) {
			c.SetVoters = 7 // the failure detector has removed five
			return c, nil
		}); err != nil {
			t.Fatal(err)
		}
		<-c.startOne(3).Ready()
		if set := one.Status().Active.SetVoters; set != 7 {
			t.Errorf("SetVoters = %d after a member rejoined", set)
		}
		conf := one.Status().Active
		if next, err := conf.Replaced(3, ""); err != nil || next.SetVoters != 7 {
			t.Errorf("SetVoters = %d after a replacement: %v", next.SetVoters, err)
		}
		must(t, one.RemoveMember(c.ctx(), 3))
		if set := one.Status().Active.SetVoters; set != 2 {
			t.Errorf("SetVoters = %d after an operator removed a member", set)
		}
	})
}
