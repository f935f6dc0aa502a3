package node

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// stalledCluster has three voters and the learner 4, and commits nothing until resume is called.
// The leader stays in office, because the other voters wait for their disks.
func stalledCluster(t *testing.T) (c *cluster, leader *member, resume func()) {
	c, leader = newClusterWithLeader(t, 3, func(cfg *Config) { cfg.AppendStallLimit = time.Hour })
	c.voters(leader, 3)
	must(t, leader.AddMember(c.ctx(), raft.Member{ID: 4, Name: "n4", Address: "host4"}, AddOptions{Learner: true}))
	synctest.Wait()
	followers := c.others(leader)
	for _, f := range followers {
		f.disk.stall()
	}
	return c, leader, func() {
		for _, f := range followers {
			f.disk.resume()
		}
	}
}

func TestMemberChangeHasNoOutcomeUntilItCommits(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(ctx context.Context, leader, follower *member) error{
		"AddMember": func(ctx context.Context, l, _ *member) error {
			return l.AddMember(ctx, raft.Member{ID: 5, Name: "n5", Address: "host5"}, AddOptions{Learner: true})
		},
		"RemoveMember":  func(ctx context.Context, l, f *member) error { return l.RemoveMember(ctx, f.id) },
		"ReplaceMember": func(ctx context.Context, l, _ *member) error { return l.ReplaceMember(ctx, 4, "host5") },
		"PromoteMember": func(ctx context.Context, l, _ *member) error { return l.PromoteMember(ctx, 4) },
		"UpdateMember": func(ctx context.Context, l, _ *member) error {
			return l.UpdateMember(ctx, raft.Member{ID: 4, Address: "host5"})
		},
		"SetMemberStandby": func(ctx context.Context, l, f *member) error { return l.SetMemberStandby(ctx, f.id, true) },
		"EnableStandby":    func(ctx context.Context, _, f *member) error { return f.EnableStandby(ctx) },
		"Leave":            func(ctx context.Context, _, f *member) error { return f.Leave(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l, _ := stalledCluster(t)
				f := c.others(l)[0]
				for _, attempt := range []string{"first attempt", "retry"} {
					ctx, cancel := context.WithTimeout(t.Context(), 2*forwardTimeout+time.Second)
					err := change(ctx, l, f)
					cancel()
					if !errors.Is(err, context.DeadlineExceeded) {
						t.Errorf("the %s returned %v, want a timeout", attempt, err)
					}
				}
				if l.Status().Proposed == nil {
					t.Error("the leader has no proposed configuration, want the uncommitted change")
				}
			})
		})
	}
}

func TestMemberChangeRetrySharesTheCommit(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, resume := stalledCluster(t)
		results := make(chan error, 2)
		for range cap(results) {
			go func() { results <- l.RemoveMember(c.ctx(), 4) }()
			synctest.Wait()
		}
		resume()
		for range cap(results) {
			if err := <-results; err != nil {
				t.Errorf("RemoveMember returned %v, want nil", err)
			}
		}
	})
}

func TestMemberChangeIsNotRejectedByUncommittedAutomaticChange(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, resume := stalledCluster(t)
		go func() {
			_, _ = l.change(c.ctx(), false, func(c raft.Configuration) (raft.Configuration, error) { return c.Without(4) })
		}()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := l.RemoveMember(ctx, 4); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("RemoveMember returned %v before the commit, want a timeout", err)
		}
		resume()
		if err := l.RemoveMember(c.ctx(), 4); !errors.Is(err, raft.ErrNoMember) {
			t.Errorf("RemoveMember returned %v after the commit, want %v", err, raft.ErrNoMember)
		}
	})
}

func TestMemberChangeOfStoppedLeaderHasUnknownOutcome(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l, _ := stalledCluster(t)
		result := make(chan error, 1)
		go func() { result <- l.RemoveMember(c.ctx(), 4) }()
		synctest.Wait()
		l.kill()
		if err := <-result; !errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, ErrStopped) {
			t.Errorf("RemoveMember returned %v, want only %v", err, raft.ErrLeadershipLost)
		}
	})
}

func TestIsolatedLeaderNeitherConfirmsNorRejectsMemberChange(t *testing.T) {
	for name, change := range map[string]func(context.Context, *member) error{
		"no-op":     func(ctx context.Context, l *member) error { return l.SetMemberStandby(ctx, l.id, false) },
		"rejection": func(ctx context.Context, l *member) error { return l.RemoveMember(ctx, 9) },
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, l := newClusterWithLeader(t, 3)
				c.voters(l, 3)
				c.net.Isolate(l.id)
				if err := change(c.ctx(), l); !errors.Is(err, raft.ErrLeadershipLost) {
					t.Errorf("the change returned %v, want %v", err, raft.ErrLeadershipLost)
				}
			})
		})
	}
}
