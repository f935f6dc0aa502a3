package datadir_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/daemon"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// member creates the directory of a stopped member, with the first inSnapshot entries in a snapshot
// and the rest in the log.
func member(t *testing.T, inSnapshot int) string {
	t.Helper()
	es, _ := oldEntries(t)
	dir := filepath.Join(t.TempDir(), "n1")
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "c", Member: config.MemberID("c", "n1"), MemberName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	batch := storage.Batch{HardState: raft.HardState{Term: 3, Commit: uint64(inSnapshot)}, TruncateAfter: uint64(inSnapshot), Entries: es[inSnapshot:]}
	if inSnapshot > 0 {
		snaps, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, datadir.SnapshotsDir)})
		if err != nil {
			t.Fatal(err)
		}
		meta := metaOf(t, es, inSnapshot)
		w, err := snaps.Create(meta)
		if err != nil {
			t.Fatal(err)
		}
		if err := oldMachine(t, es, inSnapshot).View().Save(w); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Commit(); err != nil {
			t.Fatal(err)
		}
		if err := snaps.Close(); err != nil {
			t.Fatal(err)
		}
		mark := meta.Mark()
		batch.Base, batch.ClusterID = &mark, meta.Config.ClusterID
	}
	if err := log.Append(batch); err != nil {
		t.Fatal(err)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Recovery keeps everything in the snapshot and the log, whether committed or not.
func TestRecoverKeepsAllEntries(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, inSnapshot := range []int{0, 2, 4} {
		nodetest.Overlap(t, &wg, fmt.Sprint(inSnapshot, " entries in the snapshot"), func(t *testing.T) {
			dir := member(t, inSnapshot)
			if _, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir}); !errors.Is(err, datadir.ErrLossNotAccepted) {
				t.Fatalf("without consent: %v", err)
			}
			r, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
			if err != nil {
				t.Fatal(err)
			}
			if r.Index != 4 || r.Term != 3 || r.Name != "n1" || r.Cluster != "c" || r.Address != "127.0.0.1:7001" || r.Domain <= 32767 || r.Fence < 1<<20 {
				t.Errorf("recovered %+v", r)
			}
			if _, err := os.Stat(filepath.Join(r.Backup, datadir.SidecarFile)); err != nil {
				t.Errorf("the backup: %v", err)
			}
			// The only member supports all commands. With a lower version it would briefly treat
			// UUID requests as requests for plain numbers, which wait for an operator.
			if v := configVersion(t, dir); v != machine.CommandVersion-1 {
				t.Errorf("the new cluster has the version limit %d, want the old limit %d", v, machine.CommandVersion-1)
			}
			d := nodetest.StartRestored(t, r)
			if held := nodetest.Call(t, d, "coord.v1.default.lock.get.l", "{}"); !strings.Contains(held, `"fence":"1"`) {
				t.Errorf("the lock: %s", held)
			}
			checkIDsAreNew(t, d)
		})
	}
}

// configVersion returns the command version in the newest snapshot of a data directory.
func configVersion(t *testing.T, dir string) uint32 {
	t.Helper()
	snaps, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, datadir.SnapshotsDir)})
	if err != nil {
		t.Fatal(err)
	}
	defer snaps.Close()
	return snaps.List()[0].Meta.Config.Version
}

// A crash during any move leaves a directory on which no node starts. The next call completes the
// recovery.
func TestRecoverResumesAfterInterruption(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, at := range []string{"before anything moved", "half of the old moved out", "all of the old moved out", "half of the new moved in"} {
		nodetest.Overlap(t, &wg, at, func(t *testing.T) {
			dir := member(t, 2)
			work := filepath.Join(dir, datadir.UnfinishedRecover)
			first, err := datadir.BeginRecovery(t.Context(), datadir.RecoverOptions{AcceptLoss: true}, dir, work)
			if err != nil {
				t.Fatal(err)
			}
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			if at != "before anything moved" {
				must(os.Mkdir(first.Backup, 0o700))
				must(os.Rename(filepath.Join(dir, datadir.SidecarFile), filepath.Join(first.Backup, datadir.SidecarFile)))
			}
			if strings.HasPrefix(at, "all") || strings.HasSuffix(at, "moved in") {
				must(datadir.MoveOut(dir, first.Backup))
				must(os.WriteFile(filepath.Join(work, datadir.RecoverCleared), nil, 0o600))
			}
			if strings.HasSuffix(at, "moved in") {
				must(os.Rename(filepath.Join(work, datadir.RecoverMade, "badger"), filepath.Join(dir, "badger")))
			}
			cfg := nodetest.SingleConfig(t, "n1")
			cfg.DataDir, cfg.Cluster = dir, "c"
			must(cfg.Complete())
			var refused *config.Error
			if err := daemon.New(cfg, &nodetest.LogBuffer{}).Run(t.Context()); !errors.As(err, &refused) || !strings.Contains(err.Error(), "run the command again") {
				t.Fatalf("start after an interrupted recovery: %v", err)
			}
			r, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
			if err != nil {
				t.Fatal(err)
			}
			if *r != *first {
				t.Errorf("first result %+v, resumed result %+v", first, r)
			}
			nodetest.StartRestored(t, r)
		})
	}
}

func TestRecoverRejectsNonMemberDirectory(t *testing.T) {
	t.Parallel()
	try := func(dir string) error {
		t.Helper()
		before := tree(t, dir)
		_, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
		if after := tree(t, dir); after != before {
			t.Errorf("changed:\n%s\n\n%s", before, after)
		}
		return err
	}
	if err := try(t.TempDir()); !errors.Is(err, badgerlog.ErrNoDirectory) {
		t.Errorf("an empty directory: %v", err)
	}
	dir := member(t, 0)
	if _, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true, Domain: 7}); !errors.Is(err, machine.ErrDomainNotGreater) {
		t.Errorf("the same domain: %v", err)
	}
	if _, err := os.Stat(filepath.Join(dir, datadir.UnfinishedRecover)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("left behind: %v", err)
	}
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "c", Member: config.MemberID("c", "n1"), MemberName: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true}); err == nil || !strings.Contains(err.Error(), fmt.Sprint(os.Getpid())) {
		t.Errorf("a directory in use: %v", err)
	}
	cut := member(t, 2)
	if err := os.RemoveAll(filepath.Join(cut, datadir.SnapshotsDir)); err != nil {
		t.Fatal(err)
	}
	if _, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: cut, AcceptLoss: true}); err == nil || !strings.Contains(err.Error(), "compacted through index 2") {
		t.Errorf("a log without its snapshot: %v", err)
	}
}

func TestRecoverResumesInMovedDirectory(t *testing.T) {
	t.Parallel()
	dir := member(t, 0)
	o := datadir.RecoverOptions{DataDir: filepath.Join(t.TempDir(), "moved"), AcceptLoss: true}
	_, err := datadir.BeginRecovery(t.Context(), o, dir, filepath.Join(dir, datadir.UnfinishedRecover))
	testenv.Must(t, err)
	testenv.Must(t, os.Rename(dir, o.DataDir))
	r, err := datadir.Recover(t.Context(), o)
	if err != nil || r.DataDir != o.DataDir || filepath.Dir(r.Backup) != o.DataDir {
		t.Errorf("Recover returned %+v and %v, want a result in %s", r, err, o.DataDir)
	}
}
