package node

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/internal/raft/fork"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/transport"
)

// lostWrites is the number of commands that only the survivor of forkedCluster has.
const lostWrites = 5

// forkedCluster returns a running quorum that has lost acknowledged writes, and the stopped member
// that has them.
func forkedCluster(t *testing.T) (*cluster, *member) {
	t.Helper()
	c, _ := newClusterWithLeader(t, 3)
	c.ready()
	c.caughtUp()
	c.stop()
	oldCopy := c.nodes[1].log.(*storage.Memory).Reopen()
	c.restart(c.nodes[1])
	survivor := c.restart(c.nodes[2])
	leader := c.leader()
	time.Sleep(10 * time.Second) // virtual; the lost history reaches a later cluster time
	c.load(leader, lostWrites)
	c.caughtUp()
	c.stop()
	c.startOn(1, oldCopy)
	c.restart(c.nodes[3])
	for c.leader().Status().Term < survivor.Status().Term {
		c.restartRunning()
	}
	return c, survivor
}

func (c *cluster) restartRunning() {
	running := c.running()
	c.stop()
	for _, m := range running {
		c.restart(m)
	}
}

func (c *cluster) compactRunning() {
	c.load(c.leader(), 50)
	c.caughtUp()
	for _, m := range c.running() {
		must(c.t, m.Compact(c.ctx()))
	}
}

func (c *cluster) expectConflict(m *member) {
	c.t.Helper()
	select {
	case <-m.Done():
	case <-c.ctx().Done():
	}
	if err := m.Err(); !errors.Is(err, ledger.ErrDiverged) || !strings.Contains(err.Error(), "keep this data directory") {
		c.t.Fatalf("Err returned %v, want ErrDiverged with the advice to keep the directory", err)
	}
}

func TestNodeWithAnotherHistoryStopsAndKeepsItsData(t *testing.T) {
	t.Parallel()
	for name, proceed := range map[string]func(*cluster){
		"same term":   func(*cluster) {},
		"shorter log": (*cluster).restartRunning,
		"longer log": func(c *cluster) {
			c.restartRunning()
			c.load(c.leader(), 50)
		},
		"snapshot": func(c *cluster) {
			c.restartRunning()
			time.Sleep(20 * time.Second) // virtual; the cluster time proves nothing
			c.compactRunning()
		},
		"snapshot of a restarted leader": func(c *cluster) {
			c.compactRunning()
			c.restartRunning()
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, survivor := forkedCluster(t)
				proceed(c)
				leader := c.leader()
				survivor = c.restart(survivor)
				c.expectConflict(survivor)
				c.propose(leader, "the quorum continues")

				log := survivor.log.(*storage.Memory).Reopen()
				_, err := Start(Config{ID: survivor.id, Members: c.members, Log: log, StateMachine: &fakeMachine{}})
				if !errors.Is(err, ledger.ErrDiverged) {
					t.Fatalf("Start returned %v, want ErrDiverged", err)
				}
				recovered := &fakeMachine{}
				_, err = LoadSurvivor(c.ctx(), log, c.stores[survivor.id].Reopen(), recovered)
				must(t, err)
				if _, commands := recovered.state(); len(commands) != lostWrites {
					t.Errorf("LoadSurvivor loaded %d commands, want %d", len(commands), lostWrites)
				}
			})
		})
	}
}

func (c *cluster) expectRejections(m *member, by ...*member) {
	c.t.Helper()
	var want []string
	for _, stopped := range by {
		want = append(want, stopped.cfg.Name+": "+fork.Rejection)
	}
	slices.Sort(want)
	if got := m.Status().RefusedBy; !slices.Equal(got, want) {
		c.t.Fatalf("Status of %s returned the rejections %q, want %q", m.cfg.Name, got, want)
	}
}

func TestLeaderReportsConflictUntilItIsResolved(t *testing.T) {
	t.Parallel()
	for name, resolve := range map[string]func(c *cluster, leader, survivor *member){
		"replacement": func(c *cluster, leader, survivor *member) { c.replace(leader, survivor.id) },
		"removal": func(c *cluster, leader, survivor *member) {
			must(c.t, leader.RemoveMember(c.ctx(), survivor.id))
		},
		"directory without the conflict": func(c *cluster, leader, survivor *member) {
			handler{leader.Node}.Seen(handler{survivor.Node}.Identity(), transport.Witnessed{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, survivor := forkedCluster(t)
				leader := c.leader()
				c.recorded(leader)
				survivor = c.restart(survivor)
				c.expectConflict(survivor)
				time.Sleep(2 * rejectionTTL) // virtual
				c.expectRejections(leader, survivor)
				resolve(c, leader, survivor)
				c.propose(leader, "refreshes the status")
				synctest.Wait()
				c.expectRejections(leader)
			})
		})
	}
}

func TestLastRunningMemberReportsConflicts(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, survivor := forkedCluster(t)
		c.restartRunning()
		c.propose(c.leader(), "only in the second history")
		c.caughtUp()
		c.stop()
		other := c.nodes[3]
		// A later term makes the survivor's log the most recent one.
		log := survivor.log.(*storage.Memory).Reopen()
		state := log.State()
		hard := raft.HardState{Term: other.Status().Term + 1, Commit: state.HardState.Commit}
		entry := raft.Entry{Index: state.Last + 1, Term: hard.Term, Kind: raft.EntryNoOp, Time: int64(time.Hour)}
		must(t, log.Append(storage.Batch{HardState: hard, TruncateAfter: state.Last, Entries: []raft.Entry{entry}}))
		survivor = c.startOn(survivor.id, log.Reopen())
		stopped := c.restart(other)
		c.expectConflict(stopped)
		time.Sleep(2 * rejectionTTL) // virtual
		c.expectRejections(survivor, stopped)
	})
}

func TestConflictInFirstTurnIsRecorded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.ready()
		index := c.propose(leader, "x").Index
		c.caughtUp()
		follower := c.others(leader)[0]
		c.stop()
		c.change = func(cfg *Config) {
			cfg.OnStart = func(n *Node, _ map[string]string) {
				n.in.call(func(time.Duration) { n.loop.haltOnConflict(leader.id) })
			}
		}
		follower = c.restart(follower)
		c.expectConflict(follower)
		if s := follower.log.(*storage.Memory).Reopen().State(); s.HardState.Vote != fork.Vote || s.Last < index {
			t.Errorf("the log has the vote %v and ends at index %d, want the flag and index %d", s.HardState.Vote, s.Last, index)
		}
	})
}

func TestNodeComparesHashOfLeadersMark(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, leader := newClusterWithLeader(t, 3)
		c.ready()
		index := c.propose(leader, "x").Index
		c.caughtUp()
		synctest.Wait() // a follower can apply an entry before its own write ends
		mark, err := leader.log.Position(index)
		must(t, err)
		report := func(from, to *member, mark raft.Mark) {
			identity := handler{from.Node}.Identity()
			identity.MarkSlot = 1
			identity.Mark = mark
			handler{to.Node}.Seen(identity, transport.Witnessed{})
		}
		followers := c.others(leader)
		report(leader, followers[0], mark)
		mark.Hash[0]++
		report(followers[1], followers[0], mark)
		report(followers[1], leader, mark)
		report(leader, followers[1], mark)
		c.expectConflict(followers[1])
		c.propose(leader, "the quorum continues")
	})
}
