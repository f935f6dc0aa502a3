package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/raft/memberplan"
	"github.com/coordd/coordd/pkg/raft"
)

// expectRoles checks the committed configuration of m.
func expectRoles(t *testing.T, m *member, want string) {
	t.Helper()
	time.Sleep(time.Second) // virtual time
	var roles []string
	for _, listed := range m.Status().Active.Members {
		roles = append(roles, fmt.Sprintf("%s:%s", listed.Name, planRole(&listed)))
	}
	if got := strings.Join(roles, " "); got != want {
		t.Fatalf("Status returned members %q, want %q", got, want)
	}
}

// expectApplyTimeout checks that ApplyMembers waits for the given reason.
func expectApplyTimeout(t *testing.T, m *member, list []raft.Member, reason string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	err := m.ApplyMembers(ctx, list)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), reason) {
		t.Fatalf("ApplyMembers returned %v, want a timeout with %q", err, reason)
	}
}

func TestApplyMembersReplacesEveryMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 6, 3)
		c.load(one, 5)
		list := slices.Clone(c.members[3:])
		list[1].Standby = true
		list[2].Learner = true
		expectApplyTimeout(t, one, list, "the learner is not running")
		expectRoles(t, one, "n1:voter n2:voter n3:voter n4:learner n5:learner n6:learner")
		for _, m := range list {
			c.startOne(m.ID)
		}
		err := one.ApplyMembers(c.ctx(), list)
		var notLeader *NotLeaderError
		if !errors.As(err, &notLeader) || notLeader.Leader != 4 {
			t.Fatalf("ApplyMembers on the unlisted leader returned %v, want a redirect to n4", err)
		}
		four := c.nodes[4]
		must(t, four.ApplyMembers(c.ctx(), list))
		expectRoles(t, four, "n4:voter n5:standby n6:learner")
		for _, m := range c.members[:3] {
			c.nodes[m.ID].kill()
		}
		c.agree(5)

		list[1].Standby = false
		list[2].Learner = false
		list[2].Standby = true
		must(t, four.ApplyMembers(c.ctx(), list))
		expectRoles(t, four, "n4:voter n5:voter n6:standby")
		last := four.Status().Last
		must(t, four.ApplyMembers(c.ctx(), list))
		if got := four.Status().Last; got != last {
			t.Errorf("ApplyMembers with a matching list moved the last index to %d, want %d", got, last)
		}
	})
}

func TestApplyMembersKeepsHealthyQuorum(t *testing.T) {
	for name, fail := range map[string]func(*cluster){
		"just crashed": func(c *cluster) { c.nodes[2].kill() },
		"responds only to heartbeats": func(c *cluster) {
			c.net.SetDrop(1, 2, func(m raft.Message) bool { return m.Type == raft.MsgAppend })
			c.load(c.nodes[1], 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, one := grown(t, 3, 3)
				expectRoles(t, one, "n1:voter n2:voter n3:voter")
				fail(c)
				expectApplyTimeout(t, one, c.members[:2], "would lose the quorum")
				must(t, one.ApplyMembers(c.ctx(), c.members[:1]))
				expectRoles(t, one, "n1:voter")
			})
		})
	}
}

func TestApplyMembersRejectsInvalidLists(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 2, 2)
		first := c.members[0]
		for _, test := range []struct {
			list []raft.Member
			want string
		}{
			{nil, "no listed member could become leader"},
			{[]raft.Member{first, {Address: "host3"}}, "list[1].ID"},
			{[]raft.Member{first, {ID: 3}}, "list[1].Address"},
			{[]raft.Member{first, {ID: 2, Name: "other", Address: "host2"}}, "list[1].Name"},
			{[]raft.Member{first, first}, "list[0] and list[1]"},
			{[]raft.Member{first, {ID: 3, Name: "n1", Address: "host3"}}, "list[0] and list[1]"},
			{[]raft.Member{first, {ID: 3, Address: "host1"}}, "list[0] and list[1]"},
			{[]raft.Member{first, {ID: 3, Name: "n2", Address: "host3"}}, "already exists"},
			{[]raft.Member{first, {ID: 2, Name: "n2", Address: "host3"}}, "is listed at host3"},
			{[]raft.Member{first, {ID: 2, Name: "n2", Address: "host2", Learner: true}}, "cannot become a learner"},
		} {
			if err := one.ApplyMembers(c.ctx(), test.list); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("ApplyMembers(%v) returned %v, want an error with %q", test.list, err, test.want)
			}
		}
		expectRoles(t, one, "n1:voter n2:voter")
	})
}

func TestApplyMembersRequiresCurrentLeader(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 2, func(cfg *Config) { cfg.CheckQuorum = false })
		expectRoles(t, l, "n1:voter n2:voter")
		follower := c.others(l)[0]
		if err := follower.ApplyMembers(c.ctx(), c.members); !errors.Is(err, raft.ErrNotLeader) {
			t.Errorf("ApplyMembers on a follower returned %v, want %v", err, raft.ErrNotLeader)
		}
		follower.kill()
		if err := l.ApplyMembers(c.ctx(), c.members); err == nil {
			t.Error("ApplyMembers without a quorum returned nil, want an error")
		}
	})
}

func TestApplyMembersRunsOneCallUntilStop(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 2, 1)
		first := make(chan error, 1)
		go func() { first <- one.ApplyMembers(t.Context(), c.members) }()
		synctest.Wait()
		if err := one.ApplyMembers(c.ctx(), c.members[:1]); !errors.Is(err, raft.ErrChangePending) {
			t.Errorf("concurrent ApplyMembers returned %v, want %v", err, raft.ErrChangePending)
		}
		one.kill()
		if err := <-first; !errors.Is(err, ErrStopped) {
			t.Errorf("ApplyMembers on a stopped node returned %v, want %v", err, ErrStopped)
		}
	})
}

func TestApplyMembersDiscardsOutdatedPlan(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, one := grown(t, 3, 3)
		health, err := one.checkHealth(c.ctx())
		must(t, err)
		must(t, one.RemoveMember(c.ctx(), 3))
		if err := one.runStep(c.ctx(), memberplan.Remove, c.members[1], health); !errors.Is(err, errPlanOutdated) {
			t.Errorf("runStep after another change returned %v, want %v", err, errPlanOutdated)
		}
	})
}
