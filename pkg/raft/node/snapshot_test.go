package node

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// soloNode is a single node with a fakeMachine. Its log and snapshot store survive restarts.
type soloNode struct {
	*Node
	log       *storage.Memory
	snapshots *faultyStore
	machine   *fakeMachine
}

func newSoloNode(t *testing.T, change func(*Config)) *soloNode {
	k := &soloNode{log: storage.NewMemory(), snapshots: &faultyStore{dir: t.TempDir()}}
	t.Cleanup(func() {
		if k.Node != nil {
			k.kill()
		}
	})
	k.restart(t, change)
	return k
}

// restart starts a node on the existing log and snapshot store.
func (k *soloNode) restart(t *testing.T, change func(*Config)) {
	t.Helper()
	must(t, k.tryStart(t, change))
	<-k.Ready()
}

func (k *soloNode) tryStart(t *testing.T, change func(*Config)) (err error) {
	t.Helper()
	k.log, k.snapshots, k.machine = k.log.Reopen(), openFaultyStore(t, k.snapshots.dir), &fakeMachine{}
	cfg := Config{ID: 1, Name: "n1", Members: []raft.Member{{ID: 1, Name: "n1"}}, Log: k.log, Snapshots: k.snapshots, StateMachine: k.machine}
	if change != nil {
		change(&cfg)
	}
	k.Node, err = Start(cfg)
	return err
}

func (k *soloNode) kill() {
	k.halt(ErrStopped)
	<-k.Done()
}

func (k *soloNode) put(t *testing.T, from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		if _, err := k.Propose(t.Context(), fmt.Appendf(nil, "c%d", i)); err != nil {
			t.Fatal(err)
		}
	}
}

func counted(n int) (out []string) {
	for i := range n {
		out = append(out, fmt.Sprintf("c%d", i))
	}
	return out
}

func short(cfg *Config) { cfg.Limits.TrailingEntries = 10 }

func TestCompactionThenRestartFromSnapshot(t *testing.T) {
	t.Parallel()
	for _, mode := range []CompactionMode{CompactionBackground, CompactionForeground, CompactionSequential} {
		t.Run(mode.String(), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				change := func(cfg *Config) { short(cfg); cfg.Compaction = mode }
				k := newSoloNode(t, change)
				k.put(t, 0, 100)
				must(t, k.Compact(t.Context()))
				time.Sleep(2 * statusPeriod) // virtual time
				s := k.Status()
				if s.Snapshot == nil || s.Snapshot.Index != s.Applied || s.First != s.Applied-9 || s.LogBytes == 0 {
					t.Fatalf("after the compaction: %+v", s)
				}
				if _, err := k.log.Entries(s.First-1, s.First, 1); !errors.Is(err, storage.ErrCompacted) {
					t.Errorf("the entry before the first: %v", err)
				}
				k.put(t, 100, 120)
				term := k.Status().Term
				k.kill()
				k.restart(t, change)
				if at, kept := k.machine.state(); !slices.Equal(kept, counted(120)) || at <= s.Applied {
					t.Errorf("%d commands at index %d after a restart", len(kept), at)
				}
				if applied, restored, _ := k.machine.counts(); restored != 1 || applied > 30 {
					t.Errorf("restored %d times, %d entries applied after it", restored, applied)
				}
				if s := k.Status(); s.Term <= term || s.Snapshot == nil {
					t.Errorf("after a restart: %+v", s)
				}
				k.put(t, 120, 130)
			})
		})
	}
}

func TestSnapshotCorruptFallsBackToOlder(t *testing.T) {
	virtual(t, func(t *testing.T) {
		long := func(cfg *Config) { cfg.Limits.TrailingEntries = 60 }
		k := newSoloNode(t, long)
		k.put(t, 0, 100)
		must(t, k.Compact(t.Context()))
		older := k.Status().Snapshot.Index
		k.put(t, 100, 150)
		must(t, k.Compact(t.Context()))
		if n := len(k.snapshots.List()); n != 2 {
			t.Fatalf("%d snapshots, want the newest and the one that the log reaches", n)
		}
		k.kill()
		k.snapshots.flip(t)
		k.restart(t, long)
		if _, kept := k.machine.state(); !slices.Equal(kept, counted(150)) {
			t.Errorf("%d commands from the older snapshot and the log", len(kept))
		}
		if s := k.Status(); s.Snapshot.Index != older {
			t.Errorf("the snapshot at %d was used, want %d", s.Snapshot.Index, older)
		}
		if n := len(k.snapshots.files(t)); n != 2 {
			t.Errorf("%d files, want 2 including the corrupt one", n)
		}
		k.put(t, 150, 200)
		must(t, k.Compact(t.Context()))
		if list := k.snapshots.List(); len(k.snapshots.files(t)) != len(list) || list[0].Meta.Index != k.Status().Snapshot.Index {
			t.Errorf("%d files and %d listed with a newer snapshot", len(k.snapshots.files(t)), len(list))
		}
		k.kill()
	})
}

// The only snapshot that covers the compacted log is never deleted, because an operator may be able
// to repair it or restore a copy.
func TestSnapshotCorruptIsKeptOnFailedStart(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, short)
		k.put(t, 0, 100)
		must(t, k.Compact(t.Context()))
		k.kill()
		file := k.snapshots.files(t)[0]
		whole, err := os.ReadFile(file)
		must(t, err)
		damaged := slices.Clone(whole)
		damaged[len(damaged)/2]++
		must(t, os.WriteFile(file, damaged, 0o600))
		for range 2 { // the second start must report the same error
			err := k.tryStart(t, short)
			if err == nil {
				t.Fatal("started without its state")
			}
			for _, want := range []string{"put it back", "Node.ReplaceMember", "node.LoadBackup", storage.ErrSnapshotDamaged.Error()} {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("error does not contain %q: %v", want, err)
				}
			}
			if !errors.Is(err, storage.ErrSnapshotDamaged) {
				t.Errorf("%v, want ErrSnapshotDamaged", err)
			}
			if left, err := os.ReadFile(file); err != nil || !bytes.Equal(left, damaged) {
				t.Fatalf("corrupt snapshot was modified: %v", err)
			}
		}
		must(t, os.WriteFile(file, whole, 0o600))
		k.restart(t, short)
		if _, kept := k.machine.state(); !slices.Equal(kept, counted(100)) {
			t.Errorf("%d commands after the file was put back", len(kept))
		}
	})
}

// unusable is a store whose snapshots are all corrupt.
type unusable struct {
	storage.Snapshots
	damaged []error
}

func (u unusable) Damaged() []error { return u.damaged }

func TestSnapshotsUnusableAreNamedOnFailedStart(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, short)
		k.put(t, 0, 50)
		must(t, k.Compact(t.Context()))
		k.kill()
		err := k.tryStart(t, func(cfg *Config) {
			cfg.Snapshots = unusable{snapstore.NewMemory(), []error{fmt.Errorf("snapshot 1-50.snap: torn: %w", storage.ErrSnapshotDamaged),
				fmt.Errorf("snapshot 1-40.snap: %w", storage.ErrSnapshotVersion)}}
		})
		if !errors.Is(err, storage.ErrSnapshotDamaged) || !errors.Is(err, storage.ErrSnapshotVersion) {
			t.Fatalf("start with unusable snapshots: %v", err)
		}
		for _, want := range []string{"1-50.snap: torn", "1-40.snap", "Node.ReplaceMember"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("error does not contain %q: %v", want, err)
			}
		}
		if strings.Contains(err.Error(), "\n") {
			t.Errorf("error %q spans multiple lines", err)
		}
	})
}

func TestSnapshotOfAnotherLogIsNotUsed(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, short)
		k.put(t, 0, 50)
		must(t, k.Compact(t.Context()))
		k.snapshots.forge(t, func(m *raft.SnapshotMeta) { m.Hash[0]++ })
		k.kill()
		if err := k.tryStart(t, short); !errors.Is(err, errOtherLog) || !strings.Contains(err.Error(), "no intact snapshot covers") {
			t.Errorf("Start returned %v, want an error that names the mismatch of the snapshot", err)
		}
	})
}

func TestSnapshotSaveDoesNotBlockApply(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, short)
		k.put(t, 0, 50)
		gate := make(chan struct{})
		k.machine.gate = gate
		saved := make(chan error, 1)
		go func() { saved <- k.Compact(t.Context()) }()
		synctest.Wait()
		k.put(t, 50, 100)
		if s := k.Status(); s.Snapshot != nil {
			t.Error("snapshot is listed before it was saved")
		}
		close(gate)
		must(t, <-saved)
		// The snapshot contains the state from the time of the capture.
		fresh := &fakeMachine{}
		r, err := k.openNewest()
		if err != nil {
			t.Fatal(err)
		}
		must(t, fresh.Restore(r))
		if _, kept := fresh.state(); !slices.Equal(kept, counted(50)) {
			t.Errorf("the snapshot holds %d commands", len(kept))
		}
	})
}

func TestSnapshotWithoutDiskSpaceIsNotFatal(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, func(cfg *Config) { short(cfg); cfg.CompactionPolicy = LogSize{Bytes: 1 << 40, Entries: 50} })
		k.snapshots.err = storage.ErrNoSpace
		k.put(t, 0, 200)
		if err := k.Compact(t.Context()); !errors.Is(err, storage.ErrNoSpace) {
			t.Errorf("Compact on a full disk: %v", err)
		}
		if k.Err() != nil || len(k.snapshots.List()) != 0 {
			t.Fatalf("the node: %v, %d snapshots", k.Err(), len(k.snapshots.List()))
		}
		k.snapshots.err = nil
		time.Sleep(saveBackoff) // virtual time
		k.put(t, 200, 300)
		synctest.Wait()
		if len(k.snapshots.List()) == 0 {
			t.Error("no snapshot was taken after disk space was freed")
		}
	})
}

func TestSnapshotSaveFailureStopsNode(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, short)
		k.put(t, 0, 50)
		k.machine.saveErr = errDisk
		if err := k.Compact(t.Context()); !errors.Is(err, errDisk) {
			t.Errorf("Compact: %v", err)
		}
		<-k.Done()
		if !errors.Is(k.Err(), errDisk) {
			t.Errorf("cause %v", k.Err())
		}
		if _, _, open := k.machine.counts(); open != 0 {
			t.Errorf("%d views are not released", open)
		}
	})
}

func TestSnapshotExportReturnsWholeFile(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, short)
		k.put(t, 0, 50)
		var file bytes.Buffer
		info, err := k.SaveSnapshot(t.Context(), &file)
		if err != nil {
			t.Fatal(err)
		}
		if info.Size != int64(file.Len()) || info.Meta.Index != k.Status().Applied || info.Meta.Config.ClusterID.IsZero() {
			t.Errorf("%+v, %d bytes", info, file.Len())
		}
		r, err := snapstore.NewMemory().Receive(info.Meta, info.Size)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Write(file.Bytes()); err != nil {
			t.Fatal(err)
		}
		if got, err := r.Commit(); err != nil || got.Meta.Mark() != info.Meta.Mark() {
			t.Errorf("the copy: %+v, %v", got, err)
		}
	})
}

// A view retains an old copy of the state, so an idle node must not keep it in memory.
func TestSnapshotViewIsReleasedAfterSave(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := newSoloNode(t, short)
		k.put(t, 0, 100)
		must(t, k.Compact(t.Context()))
		synctest.Wait()
		for range 3 { // one GC cycle may keep the view alive by chance
			runtime.GC()
		}
		if k.machine.last.Value() != nil {
			t.Error("view was not garbage collected")
		}
	})
}

func TestSnapshotUnsupportedByMachine(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 1, func(cfg *Config) { cfg.StateMachine = nothing{} })
		c.propose(l, "x")
		if err := l.Compact(c.ctx()); !errors.Is(err, ErrNoSnapshots) {
			t.Errorf("Compact: %v", err)
		}
	})
}

// durableFakeMachine persists its own state, so it receives only the entries after that state.
type durableFakeMachine struct {
	*fakeMachine
}

func (d durableFakeMachine) LastApplied() uint64 { return d.at }

func TestDurableMachineResumesAfterItsIndex(t *testing.T) {
	virtual(t, func(t *testing.T) {
		own := durableFakeMachine{&fakeMachine{}}
		change := func(cfg *Config) { short(cfg); cfg.StateMachine = own }
		k := newSoloNode(t, change)
		k.put(t, 0, 50)
		must(t, k.Compact(t.Context()))
		k.put(t, 50, 70)
		k.kill()
		before, _, _ := own.counts()
		k.restart(t, change)
		if n, restored, _ := own.counts(); restored != 0 || n-before > 5 {
			t.Errorf("restored %d times, %d entries applied again", restored, n-before)
		}
		if _, kept := own.state(); !slices.Equal(kept, counted(70)) {
			t.Errorf("%d commands", len(kept))
		}
		// A new snapshot must contain the configuration, although the log no longer does.
		k.put(t, 70, 80)
		must(t, k.Compact(t.Context()))
		if m := k.Status().Snapshot; m.ConfigIndex == 0 || len(m.Config.Members) != 1 {
			t.Errorf("the snapshot: %+v", m)
		}
		k.kill()
		// A state machine that has lost its state is restored from the snapshot.
		own.fakeMachine = &fakeMachine{}
		k.restart(t, change)
		if _, restored, _ := own.counts(); restored != 1 {
			t.Errorf("restored %d times", restored)
		}
		if _, kept := own.state(); !slices.Equal(kept, counted(80)) {
			t.Errorf("%d commands", len(kept))
		}
	})
}

// A Durable state machine must not apply entries that the log could still lose, or the two would
// diverge after a crash.
func TestDurableMachineIsNeverAheadOfLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c, l := newClusterWithLeader(t, 3, func(cfg *Config) { cfg.StateMachine = durableFakeMachine{cfg.StateMachine.(*fakeMachine)} })
		c.load(l, 10)
		c.agree(10)
		resume := l.disk.stall()
		done := l.submit("x")
		for _, f := range c.others(l) {
			// The followers form a quorum.
			if err := f.WaitApplied(c.ctx(), l.Status().Last); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		at, _ := l.machine.state()
		if _, err := l.log.Position(at); err != nil {
			t.Errorf("the machine holds entry %d, which the log does not: %v", at, err)
		}
		resume()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
