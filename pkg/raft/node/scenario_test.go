package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
)

// The tests in this file are cluster scenarios. internal/test/repo/testdata/conformance.md maps
// each scenario to its test.

func TestColdStartWithTwoJoiningNodes(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 1)
		c.load(one, 10)
		for _, id := range []raft.MemberID{2, 3} {
			m := c.startOne(id)
			<-m.Ready()
			c.voters(m, int(id))
		}
		c.load(one, 10)
		c.agree(20)
		for _, m := range c.running() {
			s := m.Status()
			if len(s.Active.Members) != 3 || s.Joining != "" || s.Active.SetVoters != 3 || s.ClusterID != one.Status().ClusterID {
				t.Errorf("node %d: %+v", m.id, s)
			}
			for _, o := range s.Active.Members {
				if o.Learner || o.Incarnation.IsZero() || o.Address != fmt.Sprintf("host%d", o.ID) || o.Name != fmt.Sprintf("n%d", o.ID) {
					t.Errorf("node %d has member %+v", m.id, o)
				}
			}
		}
	})
}

func TestColdStartLeaderKilled(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		c.load(one, 10)
		c.voters(one, 3)
		one.kill()
		l := c.leader()
		c.load(l, 10)
		c.agree(20)
		// The node resumes from its existing log and does not bootstrap a new cluster, regardless
		// of its settings.
		back := c.restart(one)
		<-back.Ready()
		c.agree(20)
		if s := back.Status(); s.Leader != l.id || len(s.Active.Members) != 3 {
			t.Errorf("the first node came back to %+v", s)
		}
	})
}

func TestBootstrapOfThreeInParallel(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.joining(1)
		// Start the joining nodes before their join target.
		for _, id := range []raft.MemberID{3, 2, 1} {
			c.startOne(id)
		}
		for _, m := range c.running() {
			<-m.Ready()
			c.voters(m, 3)
		}
		c.load(c.leader(), 10)
		c.agree(10)
		if l := c.leader(); l.Status().ClusterID.IsZero() {
			t.Error("no cluster ID")
		}
	})
}

func TestClusterRestart(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		c.load(one, 30)
		must(t, one.Compact(c.ctx()))
		before := one.Status()
		for _, m := range c.running() {
			must(t, m.Stop(c.ctx()))
		}
		for _, id := range []raft.MemberID{1, 2, 3} {
			c.restart(c.nodes[id])
		}
		l := c.leader()
		c.load(l, 10)
		c.agree(40)
		if s := l.Status(); s.Term <= before.Term || s.ClusterID != before.ClusterID || len(s.Active.Members) != 3 {
			t.Errorf("after the restart: %+v", s)
		}
	})
}

func TestMemberLeavesAndRejoins(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		c.load(l, 10)
		gone := c.others(l)[0]
		<-gone.Ready()
		must(t, gone.Leave(c.ctx()))
		c.voters(l, 2)
		if err := gone.await(c.ctx(), func() bool { return gone.loop.soft.Removed }); err != nil {
			t.Fatalf("member that left has not learned of its removal: %+v", gone.Status())
		}
		if s := gone.Status(); s.Role != raft.Standby || !s.Removed {
			t.Errorf("after it left: %+v", s)
		}
		if err := gone.RevertToNormal(c.ctx()); !errors.Is(err, ErrRemoved) {
			t.Errorf("reverting a removed member: %v", err)
		}
		if err := gone.Leave(c.ctx()); !errors.Is(err, ErrRemoved) {
			t.Errorf("leaving twice: %v", err)
		}
		gone.kill()
		c.load(l, 10)
		// With its old data directory, the node stays removed and does not disrupt the cluster.
		c.joining(l.id)
		back := c.restart(gone)
		term := l.Status().Term
		time.Sleep(5 * time.Second) // virtual time
		if s := back.Status(); !s.Removed || s.Role != raft.Standby || l.Status().Term != term || !l.Status().Leading {
			t.Errorf("back with its old directory: %+v, the leader: %+v", s, l.Status())
		}
		back.kill()
		delete(c.stores, gone.id)
		fresh := c.startOne(gone.id)
		<-fresh.Ready()
		c.voters(fresh, 3)
		c.agree(20)
		if m, _ := l.Status().Active.Member(gone.id); m.Incarnation != fresh.Status().Incarnation {
			t.Errorf("the member that came back is %+v", m)
		}
	})
}

// A removed member must not rejoin through its join addresses, even if it removes itself as the
// leader. Between the append and the commit of the removal, the current configuration omits the
// member, but the member does not yet know that it is removed.
func TestMemberRemovedDoesNotRejoin(t *testing.T) {
	t.Parallel()
	for name, itself := range map[string]bool{"by the leader": false, "by itself as the leader": true} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newCluster(t, 4)
				c.joining(1)
				c.startOne(1)
				for _, id := range []raft.MemberID{2, 3, 4} {
					<-c.startOne(id).Ready()
				}
				gone, by := c.nodes[4], c.leader()
				if itself {
					must(t, by.TransferLeadership(c.ctx(), 4))
					by = c.leader(gone)
				}
				for _, m := range c.running() { // delay the commit
					for _, o := range c.running() {
						c.net.SetDelay(m.id, o.id, 20*time.Millisecond)
					}
				}
				must(t, by.RemoveMember(c.ctx(), 4))
				time.Sleep(30 * time.Second) // virtual time: longer than any announcer backoff
				if s := gone.Status(); !s.Removed {
					t.Errorf("the removed member: %+v", s)
				}
				if s := c.leader(c.others(gone)...).Status(); len(s.Active.Members) != 3 || s.Proposed != nil {
					t.Errorf("the others: %+v", s)
				}
			})
		})
	}
}

// A member that was removed while it was down still finds itself in its configuration. Its search
// for a leader must not add it again.
func TestMemberRemovedWhileDownDoesNotRejoin(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := grown(t, 4, 4)
		c.voters(l, 4)
		c.nodes[4].kill()
		must(t, l.RemoveMember(c.ctx(), 4))
		time.Sleep(time.Minute) // virtual time: the leader stops notifying the member
		gone := c.restart(c.nodes[4])
		time.Sleep(time.Minute) // virtual time: several discovery attempts
		if s := c.leader(c.others(gone)...).Status(); len(s.Active.Members) != 3 || s.Proposed != nil {
			t.Errorf("the members are %+v, want three", s.Active.Members)
		}
	})
}

// A leader can fail after it has sent a node's addition to that node alone.
func TestJoinResumesAfterAdditionIsLost(t *testing.T) {
	for name, restart := range map[string]bool{"running": false, "restarted": true} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l := grown(t, 4, 3)
				c.voters(l, 3)
				others := c.others(l)
				// Heartbeats still arrive. Otherwise the others would replace the leader before the addition.
				for _, m := range others {
					c.net.SetDrop(l.id, m.id, func(msg raft.Message) bool { return len(msg.Entries) > 0 })
				}
				// Without a member list, the node could not respond to the leader before the addition commits.
				c.change = func(cfg *Config) {
					cfg.Members = []raft.Member{{ID: l.id, Name: "n1", Address: "host1"}, {ID: 4, Name: "n4", Address: "host4"}}
					cfg.Address = "host4"
					cfg.Join = []string{"host1", "host2", "host3"}
				}
				four := c.startOne(4)
				testenv.Eventually(t, "the uncommitted addition", func() bool { return four.Status().Proposed != nil })
				l.kill()
				if restart {
					four.kill()
					four = c.restart(four)
				}
				next := c.leader(others...)
				if s := next.Status(); len(s.Active.Members) != 3 || s.Proposed != nil {
					t.Fatalf("the next leader has the members %+v and the proposal %+v, want three members and no proposal", s.Active.Members, s.Proposed)
				}
				if four.Status().Removed {
					t.Error("the joining node reports that it was removed")
				}
				c.voters(next, 4)
			})
		})
	}
}

func TestMemberAnnouncementAddsOnlyUncommittedLearner(t *testing.T) {
	var absent raft.Configuration
	learner := raft.Configuration{ClusterID: raft.ClusterID{1}, Members: []raft.Member{{ID: 4, Learner: true}}}
	voter := raft.Configuration{ClusterID: raft.ClusterID{1}, Members: []raft.Member{{ID: 4}}}
	static := raft.Configuration{Members: []raft.Member{{ID: 4}}}
	for name, c := range map[string]struct {
		latest, committed raft.Configuration
		mayAdd            bool
	}{
		"uncommitted learner": {learner, absent, true},
		"static member":       {learner, static, true},
		"learner":             {learner, learner, false},
		"voter":               {voter, absent, false},
		"uncommitted removal": {absent, voter, false},
	} {
		n := &Node{cfg: Config{ID: 4}}
		n.view.Store(&view{config: c.latest, active: c.committed})
		a := n.memberAnnouncement()
		if a.UpdateOnly == c.mayAdd {
			t.Errorf("%s: UpdateOnly is %v", name, a.UpdateOnly)
		}
	}
}

func TestResignWithTheOthersOnStandby(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3)
		term := l.Status().Term
		for _, m := range c.others(l) {
			must(t, m.EnableStandby(c.ctx()))
			if s := m.Status(); s.Role != raft.Standby {
				t.Errorf("node %d on standby: %+v", m.id, s)
			}
		}
		if err := l.EnableStandby(c.ctx()); !errors.Is(err, raft.ErrLastVoter) {
			t.Errorf("making the last electable member a standby: %v", err)
		}
		must(t, l.Resign(c.ctx()))
		// No other member can campaign, so the same member is re-elected in a later term.
		must(t, l.await(c.ctx(), func() bool { return l.loop.soft.Ready && l.loop.soft.Term > term }))
		c.load(c.leader(l), 5)
		other := c.others(l)[0]
		must(t, other.RevertToNormal(c.ctx()))
		// Called on a follower, it makes the leader resign.
		if err := other.Resign(c.ctx()); err != nil {
			t.Fatal(err)
		}
		next := c.leader(other)
		c.load(next, 5)
		c.agree(10)
		if next != other {
			t.Errorf("node %d leads", next.id)
		}
	})
}

func TestDetectorRemovesAStoppedMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 5, func(cfg *Config) { cfg.FailureDetector = PhiDetector(0) })
		c.ready()
		time.Sleep(10 * time.Second) // virtual time: the grace period after an election
		c.voters(l, 5)
		gone := c.others(l)
		gone[0].kill()
		c.voters(l, 4)
		gone[1].kill()
		c.voters(l, 3)
		// Three voters are the minimum, and also a majority of the original five.
		gone[2].kill()
		time.Sleep(time.Minute) // virtual time
		c.voters(l, 3)
		c.load(l, 10)
		if s := l.Status(); s.Active.SetVoters != 5 {
			t.Errorf("SetVoters = %d", s.Active.SetVoters)
		}
		// A removed member learns of its removal when it restarts.
		back := c.restart(gone[0])
		if err := back.await(c.ctx(), func() bool { return back.loop.soft.Removed || len(back.Status().RefusedBy) > 0 }); err != nil {
			t.Errorf("removed member has not learned of its removal: %+v", back.Status())
		}
	})
}

// The consensus context is canceled before the first election, active while a leader exists, and
// canceled when that leader fails. The next leader starts a new context.
func TestConsensusTokenLifecycle(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 3)
		one := c.startOne(1)
		time.Sleep(time.Second) // virtual time
		if one.ConsensusContext().Err() == nil || one.LeadershipContext().Err() == nil {
			t.Error("before the election: context is active without a leader")
		}
		c.startOne(2)
		c.startOne(3)
		l := c.leader()
		c.barrier(one)
		token, lead := one.ConsensusContext(), l.LeadershipContext()
		if token.Err() != nil || lead.Err() != nil {
			t.Error("context is canceled although a leader exists")
		}
		for _, m := range c.running() {
			c.net.Isolate(m.id)
		}
		<-token.Done()
		<-lead.Done()
		if one.ConsensusContext().Err() == nil {
			t.Error("after the leader failed: context is active without a leader")
		}
		c.net.HealAll()
		c.leader()
		c.barrier(one)
		if one.ConsensusContext().Err() != nil || token.Err() == nil {
			t.Error("after re-election: no new context, or the old one is active")
		}
	})
}

func TestJoinFromAnotherClusterIsRejected(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.joining(1)
		also := c.change
		c.change = func(cfg *Config) { also(cfg); cfg.NameHash = [16]byte{byte(cfg.ID)} }
		one := c.startOne(1)
		c.leader(one)
		two := c.startOne(2)
		time.Sleep(10 * time.Second) // virtual time
		if s := two.Status(); !strings.Contains(s.Joining, "cluster name") || s.Term != 0 {
			t.Errorf("node from another cluster: %+v", s)
		}
		if s := one.Status(); len(s.Active.Members) != 1 {
			t.Errorf("the cluster: %+v", s.Active)
		}
	})
}

// A member that has lost its data directory is not admitted as a new member, whether it joins or
// has the static member list.
func TestMemberWipedRequiresReplace(t *testing.T) {
	t.Parallel()
	for name, joined := range map[string]bool{"joined": true, "listed": false} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				var c *cluster
				var l *member
				if joined {
					c, l = grown(t, 3, 3)
				} else {
					c, l = newClusterWithLeader(t, 3, func(cfg *Config) { cfg.ClusterHash = [16]byte{1} })
					c.voters(l, 3)
				}
				c.load(l, 10)
				gone := c.others(l)[1].id
				c.nodes[gone].kill()
				fresh := c.startOne(gone)
				time.Sleep(10 * time.Second) // virtual time
				s := fresh.Status()
				if reported := s.Joining + strings.Join(s.RefusedBy, " "); !strings.Contains(reported, "Node.ReplaceMember") || s.Term > l.Status().Term || !s.Blank {
					t.Fatalf("a wiped member: %+v", s)
				}
				if text := s.FirstStart(); text != "" {
					t.Errorf("wiped member reports that it is bootstrapping: %s", text)
				}
				must(t, l.ReplaceMember(c.ctx(), gone, ""))
				<-fresh.Ready()
				c.voters(fresh, 3)
				c.agree(10)
				if m, _ := l.Status().Active.Member(gone); m.Incarnation != fresh.Status().Incarnation || m.Learner {
					t.Errorf("the replaced member: %+v", m)
				}
			})
		})
	}
}
