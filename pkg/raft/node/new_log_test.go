package node

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// stoppedWithSnapshots returns a stopped cluster in which every member has a snapshot.
func stoppedWithSnapshots(t *testing.T, size int) *cluster {
	t.Helper()
	c, leader := newClusterWithLeader(t, size)
	c.load(leader, 3)
	c.agree(3)
	for _, m := range c.running() {
		_, err := m.SaveSnapshot(c.ctx(), io.Discard)
		must(t, err)
	}
	c.stop()
	return c
}

func TestStartRejectsSoleMemberWithOnlySnapshots(t *testing.T) {
	virtual(t, func(t *testing.T) {
		for _, damaged := range []bool{false, true} {
			c := stoppedWithSnapshots(t, 1)
			store := c.stores[1].Reopen()
			var snapshots storage.Snapshots = store
			if damaged {
				snapshots = onlyDamaged{store}
			}
			n, err := Start(Config{ID: 1, Members: c.members, Log: storage.NewMemory(), Snapshots: snapshots,
				StateMachine: &fakeMachine{}})
			if err == nil {
				must(t, n.Stop(c.ctx()))
			}
			if !errors.Is(err, ErrNotEmpty) {
				t.Errorf("Start with a snapshot (damaged: %t) returned %v, want ErrNotEmpty", damaged, err)
			}
		}
	})
}

// onlyDamaged is a store whose snapshots are too corrupt to be listed.
type onlyDamaged struct{ storage.Snapshots }

func (onlyDamaged) List() []storage.SnapshotInfo { return nil }
func (onlyDamaged) Damaged() []error             { return []error{storage.ErrSnapshotDamaged} }

func TestMembersWithOnlySnapshotsDoNotBootstrap(t *testing.T) {
	for name, test := range map[string]struct {
		size int
		join []string
	}{
		"static members":                    {3, nil},
		"static members and join addresses": {3, []string{"host1", "host2"}},
		"sole member and join address":      {1, []string{"host1"}},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := stoppedWithSnapshots(t, test.size)
				c.change = func(cfg *Config) {
					cfg.Address = c.members[cfg.ID-1].Address
					cfg.Join = test.join
				}
				c.start().expectNoElection()
			})
		})
	}
}

// copySnapshot gives a member that has not started the newest snapshot of a store.
func (c *cluster) copySnapshot(to raft.MemberID, from storage.Snapshots) storage.SnapshotInfo {
	c.t.Helper()
	info := from.List()[0]
	r, err := from.Open(info.Meta.Index, info.Meta.Term)
	must(c.t, err)
	defer r.Close()
	c.stores[to] = snapstore.NewMemory()
	w, err := c.stores[to].Receive(info.Meta, info.Size)
	must(c.t, err)
	_, err = io.Copy(w, io.NewSectionReader(r, 0, info.Size))
	must(c.t, err)
	_, err = w.Commit()
	must(c.t, err)
	return info
}

func TestMemberStartsAfterCrashBeforeInstallingFirstSnapshot(t *testing.T) {
	for name, start := range map[string]func(*testing.T) (*cluster, *member){
		"joining": func(t *testing.T) (*cluster, *member) { return grown(t, 3, 2) },
		"static": func(t *testing.T) (*cluster, *member) {
			c := newCluster(t, 3)
			return c, c.leader(c.startBootstrapped(1), c.startBootstrapped(2))
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, leader := start(t)
				c.load(leader, 50)
				_, err := leader.SaveSnapshot(c.ctx(), io.Discard)
				must(t, err)
				c.copySnapshot(3, c.stores[leader.id])
				must(t, c.startOne(3).WaitReady(c.ctx()))
				c.agree(50)
			})
		})
	}
}

func TestPruneKeepsSnapshotOfAnotherCluster(t *testing.T) {
	virtual(t, func(t *testing.T) {
		old := stoppedWithSnapshots(t, 1)
		c, leader := grown(t, 2, 1)
		copied := c.copySnapshot(2, old.stores[1].Reopen())
		want := copied.Meta.Mark()
		joined := c.startOne(2)
		must(t, joined.WaitReady(c.ctx()))
		c.load(leader, 50)
		c.agree(50)
		_, err := joined.SaveSnapshot(c.ctx(), io.Discard)
		must(t, err)
		time.Sleep(time.Second) // virtual time
		list := c.stores[2].List()
		if !slices.ContainsFunc(list, func(info storage.SnapshotInfo) bool { return info.Meta.Mark() == want }) {
			t.Errorf("List returned %+v, want the other cluster's snapshot at %+v too", list, want)
		}
	})
}
