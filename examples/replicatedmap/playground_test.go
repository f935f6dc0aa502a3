package main

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
)

// output returns what a running member has printed.
func (c *cluster) output(id raft.MemberID) string {
	terminal := c.running[id].printer.to
	terminal.mu.Lock()
	defer terminal.mu.Unlock()
	return c.printed[id].String()
}

func (c *cluster) awaitOutput(id raft.MemberID, format string, args ...any) {
	c.t.Helper()
	text := fmt.Sprintf(format, args...)
	must(c.t, testenv.Poll(strconv.Quote(text), func() error {
		if out := c.output(id); !strings.Contains(out, text) {
			return fmt.Errorf("node %d printed:\n%s", id, out)
		}
		return nil
	}))
}

// recorded returns the leader's record of a member.
func (c *cluster) recorded(leader, id raft.MemberID) raft.Member {
	m, _ := c.running[leader].node.Status().Active.Member(id)
	return m
}

func TestPlaygroundNamesMissingMembers(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		c.start(1, nil)
		c.awaitOutput(1, "first election; missing: node-2, node-3\n")
		c.start(2, nil)
		for id := range c.running {
			c.awaitOutput(id, "first election; missing: node-3\n")
		}
		time.Sleep(time.Minute) // virtual
		if out := c.output(2); strings.Count(out, "missing") != 1 {
			t.Errorf("an unchanged problem must be printed once:\n%s", out)
		}
		c.start(3, nil)
		c.ready(3)
		c.kill(1)
		for id := range c.running {
			c.awaitOutput(id, "2 of 3 members are reachable; missing: node-1\n")
		}
	})
}

func TestPlaygroundCounterContinuesAfterFailover(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		c.playground = true
		c.startAll()
		for id := range c.running {
			c.awaitOutput(id, "put %s 3\n", counterKey)
		}
		c.kill(c.leader())
		for id := range c.running {
			c.awaitOutput(id, "put %s 100\n", counterKey)
			if out := c.output(id); strings.Count(out, counterKey+" 1\n") != 1 {
				t.Errorf("the counter restarted:\n%s", out)
			}
		}
	})
}

func TestPlaygroundReplacesRestartedMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		c.playground = true
		c.startAll()
		c.write(1, "PUT", "/map/a", "v")
		restart := func(id raft.MemberID, join []string) {
			t.Helper()
			c.kill(id)
			restarted := c.start(id, join)
			leader := c.leaderOf(id)
			c.awaitOutput(leader, "node-%d restarted without its log; replacing it", id)
			c.awaitOutput(leader, "node-%d was replaced and has caught up", id)
			c.ready(id)
			c.everywhere("a", "v")
			if m := c.recorded(leader, id); m.Learner || m.Incarnation != restarted.node.Status().Incarnation {
				t.Errorf("recorded member: %+v", m)
			}
		}
		restart(c.follower(), nil)
		restart(c.leader(), nil)

		// A joining node contacts only a follower, which must notify the leader.
		join := []string{c.static[c.follower()-1].Address}
		c.start(4, join)
		c.ready(4)
		restart(4, join)
	})
}

func TestPlaygroundKeepsHealthyMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		c.playground = true
		c.startAll()
		leader, follower := c.roles()
		before := c.recorded(leader, follower)
		for _, id := range []raft.MemberID{leader, follower, 99} {
			c.running[leader].replace(t.Context(), restart{id, raft.Incarnation{1}})
		}
		if now := c.recorded(leader, follower); now.Incarnation != before.Incarnation || strings.Contains(c.output(leader), "replac") {
			t.Errorf("recorded member: %+v\n%s", now, c.output(leader))
		}
	})
}

// ignoringHandler ignores rejected callers.
type ignoringHandler struct{ nodeHandler }

func (ignoringHandler) TurnedAway(transport.Identity, *transport.Refusal) {}

func TestPlaygroundIgnoresOtherRejections(t *testing.T) {
	t.Parallel()
	h := watchedHandler{ignoringHandler{}, make(restarts, 3)}
	h.TurnedAway(transport.Identity{Member: 1}, &transport.Refusal{Kind: transport.RejectTLS})
	h.TurnedAway(transport.Identity{Member: 2, Cluster: raft.ClusterID{1}}, &transport.Refusal{Kind: transport.RejectIncarnation})
	h.TurnedAway(transport.Identity{Member: 3}, &transport.Refusal{Kind: transport.RejectIncarnation})
	if len(h.restarts) != 1 || (<-h.restarts).ID != 3 {
		t.Error("only an authenticated member with an empty log may be reported")
	}
}

func TestLibraryRejectsRestartedMember(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		c.startAll()
		leader, follower := c.roles()
		before := c.recorded(leader, follower)
		c.kill(follower)
		restarted := c.start(follower, nil)
		c.awaitOutput(follower, "waiting for the leader to replace this member")
		time.Sleep(time.Minute) // virtual
		if now := c.recorded(leader, follower); now.Incarnation != before.Incarnation || restarted.node.Status().Ready {
			t.Errorf("the member was admitted: %+v", now)
		}
	})
}

// Two members without their logs leave no quorum. The advice that they print must work.
func TestPlaygroundRecoversAfterAllMembersRestart(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *cluster) {
		c.playground = true
		c.startAll()
		c.kill(1)
		c.kill(2)
		c.start(1, nil)
		c.start(2, nil)
		c.awaitOutput(1, "restart all members")
		c.kill(3)
		c.start(3, nil)
		c.awaitOutput(3, "put %s 1\n", counterKey)
	})
}
