package node

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// syncedState is the part of a checkpointMachine that survives a crash.
type syncedState struct {
	contents
	checkpoint []byte
}

// checkpointMachine is a Checkpointer that loses its unsynced entries at every restart.
type checkpointMachine struct {
	*fakeMachine
	cluster  *incrementalCluster
	synced   *syncedState
	unsynced syncedState // the latest checkpoint, if the cluster syncs late
}

func (m *checkpointMachine) LastApplied() uint64 { return m.synced.At }

func (m *checkpointMachine) SyncedCheckpoint() ([]byte, error) { return m.synced.checkpoint, nil }

func (m *checkpointMachine) SaveCheckpoint(checkpoint []byte) error {
	return m.cluster.power.step(func() error {
		previous := m.unsynced
		m.unsynced = syncedState{contents{m.at, slices.Clone(m.kept)}, checkpoint}
		if m.cluster.syncLate {
			*m.synced = previous
		} else {
			*m.synced = m.unsynced
		}
		return nil
	})
}

func (m *checkpointMachine) Snapshot() (SnapshotView, error) {
	m.cluster.snapshots.Add(1)
	return m.fakeMachine.Snapshot()
}

func (m *checkpointMachine) Restore(r io.Reader) error {
	return m.cluster.power.step(func() error {
		if err := m.fakeMachine.Restore(r); err != nil {
			return err
		}
		m.unsynced = syncedState{contents: contents{m.at, slices.Clone(m.kept)}}
		if !m.cluster.syncLate {
			*m.synced = m.unsynced
		}
		return nil
	})
}

// incrementalCluster runs a compaction step every ten entries, and retains no tail.
type incrementalCluster struct {
	*cluster
	syncLate  bool // a checkpoint becomes durable only with the next one
	power     *powerSupply
	synced    [5]syncedState // by member ID
	snapshots atomic.Int64   // number of snapshots taken by all members
	adjust    func(*Config)
}

func newIncrementalCluster(t testing.TB, size int) *incrementalCluster {
	c := &incrementalCluster{cluster: newCluster(t, size), power: &powerSupply{}, adjust: func(*Config) {}}
	c.change = func(cfg *Config) {
		cfg.StateMachine = c.openMachine(cfg.StateMachine.(*fakeMachine), &c.synced[cfg.ID])
		cfg.Log = poweredLog{cfg.Log, c.power}
		cfg.Snapshots = poweredSnapshots{cfg.Snapshots, c.power}
		cfg.Compaction = CompactionIncremental
		cfg.CompactionPolicy = LogSize{Bytes: 1 << 30, Entries: 10}
		cfg.Limits.TrailingEntries = -1
		c.adjust(cfg)
	}
	return c
}

func (c *incrementalCluster) openMachine(state *fakeMachine, synced *syncedState) *checkpointMachine {
	state.at = synced.At
	state.kept = slices.Clone(synced.Kept)
	return &checkpointMachine{fakeMachine: state, cluster: c, synced: synced, unsynced: *synced}
}

// write proposes commands, and lets each compaction step finish.
func (c *incrementalCluster) write(leader *member, count int) {
	c.t.Helper()
	for range count {
		c.load(leader, 1)
		synctest.Wait()
	}
}

func TestIncrementalCompactionBoundsLogWithoutSnapshots(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 3)
		leader := c.start().leader()
		c.ready()
		c.write(leader, 100)
		must(t, leader.Compact(c.ctx()))
		for _, m := range c.running() {
			if s := m.Status(); s.Last-s.First > 20 {
				t.Errorf("member %d has entries %d to %d, want at most 21 entries", m.id, s.First, s.Last)
			}
		}
		if got := c.snapshots.Load(); got != 0 {
			t.Errorf("compaction took %d snapshots, want 0", got)
		}
	})
}

func TestIncrementalCompactionHasDefaultPolicy(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 1)
		c.adjust = func(cfg *Config) { cfg.CompactionPolicy = nil }
		leader := c.start().leader()
		for i := 1; i <= 40; i++ {
			c.propose(leader, strings.Repeat(".", 128<<10))
			synctest.Wait()
			if got, want := len(c.synced[1].Kept), i/32*32; got != want {
				t.Fatalf("checkpoint covers %d of %d commands of 128 KiB, want %d", got, i, want)
			}
		}
	})
}

func TestIncrementalCompactionTakesSnapshotForFollower(t *testing.T) {
	for _, mode := range []CompactionMode{CompactionIncremental, CompactionBackground} {
		t.Run(fmt.Sprintf("restart in %v mode", mode), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				c := newIncrementalCluster(t, 1)
				leader := c.start().leader()
				c.write(leader, 35)
				leader.kill()
				c.synced[1].contents = contents{leader.machine.at, leader.machine.kept} // ahead of the checkpoint
				c.adjust = func(cfg *Config) {
					cfg.Compaction = mode
					cfg.CompactionPolicy = nil
					cfg.Members = nil // only the checkpoint has the configuration
					cfg.Address = fmt.Sprintf("host%d", cfg.ID)
					cfg.Join = []string{"host1"}
				}
				leader = c.leader(c.restart(leader))
				joined := []*member{c.startOne(2), c.startOne(3)}
				c.voters(leader, 3)
				for _, m := range joined {
					c.barrier(m)
					if got := m.machine.count(); got != 35 {
						t.Errorf("member %d has %d commands after joining, want 35", m.id, got)
					}
				}
				if got := c.snapshots.Load(); got != 1 {
					t.Errorf("two joins took %d snapshots, want 1", got)
				}
			})
		})
	}
}

func TestIncrementalCompactionWaitsForSlowTransfer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 3)
		c.adjust = func(cfg *Config) { cfg.Limits.SnapshotBytesPerSecond = 256 << 10 }
		leader := c.start().leader()
		c.ready()
		follower := c.others(leader)[0]
		follower.kill()
		time.Sleep(time.Minute) // virtual time; the follower becomes unreachable
		c.write(leader, 500)
		follower = c.restart(follower)
		// During the transfer of 1 MB, the log grows by several times CatchUpEntries.
		for range 400 {
			c.write(leader, 1)
			time.Sleep(50 * time.Millisecond)
		}
		if got := follower.machine.count(); got < 890 {
			t.Fatalf("follower has %d commands under load, want at least 890", got)
		}
		if _, restored, _ := follower.machine.counts(); restored != 1 {
			t.Errorf("follower restored %d snapshots, want 1", restored)
		}
		for id, store := range c.stores {
			if got := len(store.List()); got != 0 {
				t.Errorf("member %d keeps %d obsolete snapshots, want 0", id, got)
			}
		}
	})
}

// delayedSnapshots delays Open, so that queued compaction steps run first.
type delayedSnapshots struct{ storage.Snapshots }

func (s delayedSnapshots) Open(index, term uint64) (storage.SnapshotReader, error) {
	time.Sleep(time.Second) // virtual time
	return s.Snapshots.Open(index, term)
}

func TestIncrementalCompactionKeepsSnapshotForBackup(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 1)
		c.adjust = func(cfg *Config) { cfg.Snapshots = delayedSnapshots{cfg.Snapshots} }
		leader := c.start().leader()
		c.write(leader, 35)
		var backup bytes.Buffer
		var info storage.SnapshotInfo
		result := make(chan error, 1)
		go func() {
			var err error
			info, err = leader.SaveSnapshot(t.Context(), &backup)
			result <- err
		}()
		synctest.Wait()
		c.write(leader, 35)
		if err := <-result; err != nil {
			t.Fatalf("SaveSnapshot during compaction returned %v, want nil", err)
		}

		store := snapstore.NewMemory()
		receiver, err := store.Receive(info.Meta, info.Size)
		must(t, err)
		_, err = backup.WriteTo(receiver)
		must(t, err)
		_, err = receiver.Commit()
		must(t, err)
		r, err := store.Open(info.Meta.Index, info.Meta.Term)
		must(t, err)
		defer r.Close()
		var saved contents
		must(t, gob.NewDecoder(r).Decode(&saved))
		if len(saved.Kept) != 35 {
			t.Errorf("backup has %d commands, want 35", len(saved.Kept))
		}
	})
}

// fullSnapshots is a snapshot store on a full disk.
type fullSnapshots struct{ storage.Snapshots }

func (fullSnapshots) Create(raft.SnapshotMeta) (storage.SnapshotWriter, error) {
	return nil, storage.ErrNoSpace
}

func TestIncrementalCompactionContinuesWithoutSpaceForSnapshot(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 3)
		c.adjust = func(cfg *Config) { cfg.Snapshots = fullSnapshots{cfg.Snapshots} }
		leader := c.start().leader()
		c.ready()
		follower := c.others(leader)[0]
		follower.kill()
		c.write(leader, 50)
		c.restart(follower)
		time.Sleep(saveBackoff / 2) // virtual time
		c.write(leader, 50)
		if got := c.snapshots.Load(); got != 1 {
			t.Errorf("leader attempted %d snapshots within one backoff, want 1", got)
		}
		if first := leader.Status().First; first < 80 {
			t.Errorf("log starts at index %d, want at least 80", first)
		}
	})
}

func TestCheckpointFailureStopsNodeAndKeepsLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newIncrementalCluster(t, 1)
		c.power = &powerSupply{failAt: 1, onFailure: func() {}}
		leader := c.start().leader()
		c.write(leader, 3)
		if err := leader.Compact(c.ctx()); !errors.Is(err, ErrStopped) {
			t.Errorf("Compact returned %v, want ErrStopped", err)
		}
		if err := leader.Err(); !errors.Is(err, errPowerFailure) {
			t.Errorf("Err returned %v, want %v", err, errPowerFailure)
		}
		if first := leader.Status().First; first != 1 {
			t.Errorf("log starts at index %d, want 1", first)
		}
	})
}

func TestIncrementalCompactionNamesMissingRequirement(t *testing.T) {
	t.Parallel()
	for field, cfg := range map[string]Config{
		"Config.StateMachine": {Log: storage.NewMemory(), StateMachine: durableFakeMachine{&fakeMachine{}}},
		"Config.Snapshots":    {Log: &faultyLog{Log: storage.NewMemory()}, StateMachine: &checkpointMachine{}},
	} {
		cfg.ID = 1
		cfg.Members = []raft.Member{{ID: 1, Name: "n1"}}
		cfg.Compaction = CompactionIncremental
		if _, err := Start(cfg); err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("Start returned %v, want an error that names %s", err, field)
		}
	}
}
