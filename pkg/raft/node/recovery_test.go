package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

func (m *member) reopenedLog() *storage.Memory { return m.log.(*storage.Memory).Reopen() }

// startRecovered creates a cluster from r, and waits until its member is the leader.
func (c *cluster) startRecovered(r *Recovery, id raft.MemberID) *member {
	c.t.Helper()
	log := storage.NewMemory()
	c.stores[id] = snapstore.NewMemory()
	_, err := r.CreateCluster(c.ctx(), c.members[id-1], log, c.stores[id])
	must(c.t, err)
	return c.leader(c.startOn(id, log.Reopen()))
}

// backupOfThreeCommands returns a stopped single-member cluster and its backup.
func backupOfThreeCommands(t *testing.T) (*cluster, []byte) {
	t.Helper()
	c, leader := newClusterWithLeader(t, 1)
	c.load(leader, 3)
	var backup bytes.Buffer
	_, err := leader.SaveSnapshot(c.ctx(), &backup)
	must(t, err)
	c.stop()
	return c, backup.Bytes()
}

func TestRecoveryKeepsWholeLogAndExcludesOldMembers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, survivor := newClusterWithLeader(t, 3)
		c.load(survivor, 30)
		_, err := survivor.SaveSnapshot(c.ctx(), &bytes.Buffer{})
		must(t, err)
		c.load(survivor, 5)
		c.agree(35)
		lost := c.others(survivor)
		for _, m := range lost {
			m.kill()
		}
		if err := <-survivor.submit("uncommitted"); !errors.Is(err, raft.ErrLeadershipLost) {
			t.Fatalf("Submit without a quorum returned %v, want ErrLeadershipLost", err)
		}
		survivor.kill()
		r, err := LoadSurvivor(c.ctx(), survivor.reopenedLog(), c.stores[survivor.id].Reopen(), &fakeMachine{})
		must(t, err)
		first := c.startRecovered(r, survivor.id)
		c.agree(36)
		if first.clusterID() == survivor.clusterID() {
			t.Fatalf("CreateCluster kept cluster ID %v, want a new ID", first.clusterID())
		}

		// The old members form a quorum with a longer log, and keep dialing the survivor's address.
		term := first.Status().Term
		oldLeader := c.leader(c.restart(lost[0]), c.restart(lost[1]))
		c.load(oldLeader, 20)
		time.Sleep(5 * time.Second)
		if got := first.Status().Term; got != term {
			t.Fatalf("the old members moved the new cluster to term %d, want %d", got, term)
		}

		// The first joiner also receives connections from the remaining old member.
		c.joining(first.id)
		for i, m := range lost {
			c.nodes[m.id].kill()
			delete(c.stores, m.id)
			c.startOne(m.id)
			c.voters(first, i+2)
		}
		c.agree(36)
		first.kill()
		c.propose(c.leader(), "after a failover")
		c.restart(first)
		c.agree(37)
	})
}

// crashPlan fails every write from a given step on. Each write has one step before its effect and
// one after.
type crashPlan struct{ stepsLeft int }

var errPlannedCrash = errors.New("planned crash")

func (p *crashPlan) run(write func() error) error {
	p.stepsLeft -= 2
	if p.stepsLeft < -1 {
		return errPlannedCrash
	}
	if err := write(); err != nil || p.stepsLeft >= 0 {
		return err
	}
	return errPlannedCrash
}

type plannedLog struct {
	storage.Log
	plan *crashPlan
}

func (l plannedLog) Append(b storage.Batch) error {
	return l.plan.run(func() error { return l.Log.Append(b) })
}

type plannedStore struct {
	storage.Snapshots
	plan *crashPlan
}

func (s plannedStore) Create(meta raft.SnapshotMeta) (storage.SnapshotWriter, error) {
	w, err := s.Snapshots.Create(meta)
	return plannedWriter{w, s.plan}, err
}

type plannedWriter struct {
	storage.SnapshotWriter
	plan *crashPlan
}

func (w plannedWriter) Commit() (info storage.SnapshotInfo, err error) {
	err = w.plan.run(func() error {
		info, err = w.SnapshotWriter.Commit()
		return err
	})
	return info, err
}

func TestRecoverySurvivesCrashAtEveryWrite(t *testing.T) {
	const lastStep = 5
	for step := range lastStep + 1 {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, backup := backupOfThreeCommands(t)
				r, err := LoadBackup(c.ctx(), bytes.NewReader(backup), &fakeMachine{})
				must(t, err)
				log := storage.NewMemory()
				store := snapstore.NewMemory()
				plan := &crashPlan{step}
				_, err = r.CreateCluster(c.ctx(), c.members[0], plannedLog{log, plan}, plannedStore{store, plan})
				if !errors.Is(err, errPlannedCrash) {
					t.Fatalf("CreateCluster returned %v, want the planned crash", err)
				}
				log = log.Reopen()
				store = store.Reopen()
				var want error
				if step == lastStep {
					want = ErrNotEmpty
				} else if step > 0 {
					expectLogRejected(t, log, c.members, "unfinished recovery")
				}
				if _, err := r.CreateCluster(c.ctx(), c.members[0], log, store); !errors.Is(err, want) {
					t.Fatalf("the retry of CreateCluster returned %v, want %v", err, want)
				}
				c.stores[1] = store
				first := c.leader(c.startOn(1, log.Reopen()))
				c.agree(3)
				if got, want := first.clusterID(), first.startupState.ClusterID; got != want {
					t.Errorf("the snapshot has cluster ID %v, want the log's %v", got, want)
				}
			})
		})
	}
}

// crashedWriter leaves its temporary file behind, as a killed process does.
type crashedWriter struct{ storage.SnapshotWriter }

func (crashedWriter) Abort() {}

type crashedStore struct{ storage.Snapshots }

func (s crashedStore) Create(meta raft.SnapshotMeta) (storage.SnapshotWriter, error) {
	w, err := s.Snapshots.Create(meta)
	return crashedWriter{w}, err
}

// Each attempt fails one step later, on the files that the earlier attempts left.
func TestRecoverySurvivesRepeatedCrashesOnDisk(t *testing.T) {
	t.Parallel()
	var backup []byte
	synctest.Test(t, func(t *testing.T) { _, backup = backupOfThreeCommands(t) })
	r, err := LoadBackup(t.Context(), bytes.NewReader(backup), &fakeMachine{})
	must(t, err)
	dir := t.TempDir()
	c := newCluster(t, 1)
	open := func() (storage.Log, storage.Snapshots) {
		log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "test", Member: 1, MemberName: "n1"})
		must(t, err)
		return log, openFaultyStore(t, filepath.Join(dir, "snapshots"))
	}
	for step := range 6 {
		log, store := open()
		if step > 1 {
			expectLogRejected(t, log, c.members, "unfinished recovery")
		}
		plan := &crashPlan{step}
		_, err = r.CreateCluster(t.Context(), c.members[0], plannedLog{log, plan}, plannedStore{crashedStore{store}, plan})
		if !errors.Is(err, errPlannedCrash) {
			t.Fatalf("CreateCluster at step %d returned %v, want the planned crash", step, err)
		}
	}
	c.change = func(cfg *Config) {
		cfg.Log, cfg.Snapshots = open()
		cfg.AppendStallLimit = time.Hour
	}
	c.start().leader()
	c.agree(3)
}

func expectLogRejected(t *testing.T, log storage.Log, members []raft.Member, want string) {
	t.Helper()
	n, err := Start(Config{ID: 1, Members: members, Log: log, StateMachine: &fakeMachine{}})
	if err == nil {
		must(t, n.Stop(t.Context()))
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("Start returned %v, want an error with %q", err, want)
	}
}

func TestRecoveryRejectsBadInput(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, backup := backupOfThreeCommands(t)
		ctx := c.ctx()
		expect := func(operation string, err, want error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Errorf("%s returned %v, want %v", operation, err, want)
			}
		}
		for _, offset := range []int{0, len(backup) / 2, len(backup) - 1} {
			_, err := LoadBackup(ctx, bytes.NewReader(backup[:offset]), &fakeMachine{})
			expect("LoadBackup of a truncated file", err, storage.ErrSnapshotDamaged)
			corrupt := bytes.Clone(backup)
			corrupt[offset] ^= 1
			_, err = LoadBackup(ctx, bytes.NewReader(corrupt), &fakeMachine{})
			expect("LoadBackup of a corrupt file", err, storage.ErrSnapshotDamaged)
		}
		_, err := LoadBackup(ctx, bytes.NewReader(backup), nil)
		expect("LoadBackup without a machine", err, ErrNoSnapshots)
		canceled, cancel := context.WithCancel(ctx)
		cancel()
		_, err = LoadBackup(canceled, bytes.NewReader(backup), &fakeMachine{})
		expect("a canceled LoadBackup", err, context.Canceled)
		_, err = LoadSurvivor(ctx, c.nodes[1].log, nil, &fakeMachine{})
		expect("LoadSurvivor of a closed log", err, storage.ErrClosed)

		r, err := LoadBackup(ctx, bytes.NewReader(backup), &fakeMachine{})
		must(t, err)
		first := c.members[0]
		_, err = r.CreateCluster(ctx, first, c.nodes[1].reopenedLog(), snapstore.NewMemory())
		expect("CreateCluster on a used log", err, ErrNotEmpty)
		_, err = r.CreateCluster(ctx, first, storage.NewMemory(), c.stores[1])
		expect("CreateCluster on a used snapshot store", err, ErrNotEmpty)
		_, err = r.CreateCluster(ctx, first, storage.NewMemory(), nil)
		expect("CreateCluster without a snapshot store", err, ErrNoSnapshots)
		_, err = r.CreateCluster(canceled, first, storage.NewMemory(), snapstore.NewMemory())
		expect("a canceled CreateCluster", err, context.Canceled)

		log := storage.NewMemory()
		_, err = r.CreateCluster(ctx, first, log, snapstore.NewMemory())
		must(t, err)
		expectLogRejected(t, log, c.members, "Config.Log")
		_, err = LoadSurvivor(ctx, log.Reopen(), nil, &fakeMachine{})
		expect("LoadSurvivor without the snapshot", err, storage.ErrCompacted)

		running := c.leader(c.restart(c.nodes[1]))
		if _, err := LoadSurvivor(ctx, running.log, c.stores[1], &fakeMachine{}); err == nil {
			t.Error("LoadSurvivor accepted the log of a running node, want an error")
		}
	})
}

// The survivor stopped after receiving a snapshot, but before replacing its log.
func TestRecoveryPrefersSnapshotThatSupersedesLog(t *testing.T) {
	for name, staleEntries := range map[string]int{"short log": 0, "conflicting log": 20} {
		t.Run(name, func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c, survivor := newClusterWithLeader(t, 3)
				c.load(survivor, 1)
				c.agree(1)
				others := c.others(survivor)
				for _, m := range others {
					m.kill()
				}
				results := survivor.submitAll(staleEntries, "stale")
				for range staleEntries {
					<-results
				}
				survivor.kill()
				leader := c.leader(c.restart(others[0]), c.restart(others[1]))
				c.load(leader, 3)
				_, err := leader.SaveSnapshot(c.ctx(), &bytes.Buffer{})
				must(t, err)
				c.stop()
				r, err := LoadSurvivor(c.ctx(), survivor.reopenedLog(), c.stores[leader.id].Reopen(), &fakeMachine{})
				must(t, err)
				c.startRecovered(r, survivor.id)
				c.agree(4)
			})
		})
	}
}

func TestRecoveryAfterIncrementalCompaction(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 3)
		survivor := c.start().leader()
		c.write(survivor, 35)
		c.stop()
		id := survivor.id
		_, err := LoadSurvivor(c.ctx(), survivor.reopenedLog(), c.stores[id].Reopen(), &fakeMachine{})
		if !errors.Is(err, storage.ErrCompacted) {
			t.Fatalf("LoadSurvivor without the member's state returned %v, want ErrCompacted", err)
		}
		machine := c.openMachine(&fakeMachine{}, &c.synced[id])
		r, err := LoadSurvivor(c.ctx(), survivor.reopenedLog(), c.stores[id].Reopen(), machine)
		must(t, err)
		first := c.startRecovered(r, id)
		c.agree(35)
		c.write(first, 30)
		first.kill()
		c.leader(c.restart(first))
		c.agree(65)
	})
}

// The machine's own storage ends at the index of the recovery, but belongs to the old cluster.
func TestRecoveryReplacesOldDurableState(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 1)
		survivor := c.start().leader()
		c.write(survivor, 15)
		must(t, survivor.Compact(c.ctx()))
		c.stop()
		machine := c.openMachine(&fakeMachine{}, &c.synced[1])
		r, err := LoadSurvivor(c.ctx(), survivor.reopenedLog(), nil, machine)
		must(t, err)
		machine.kept = append(machine.kept, []byte("unsynced change"))

		log := storage.NewMemory()
		_, err = r.CreateCluster(c.ctx(), c.members[0], log, snapstore.NewMemory())
		must(t, err)
		_, err = Replay(c.ctx(), log.Reopen(), snapstore.NewMemory(), machine)
		if lost := (*lostStateError)(nil); !errors.As(err, &lost) {
			t.Errorf("Replay with only the old cluster's checkpoint returned %v, want a lostStateError", err)
		}

		c.startRecovered(r, 1)
		c.agree(16)
	})
}
