package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// matching returns the files in dir that match a pattern, of which there must be at least one.
func matching(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(paths) == 0 {
		t.Fatalf("listing %s in %s returned %v, %v, want at least one file", pattern, dir, paths, err)
	}
	return paths
}

func remove(patterns ...string) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		for _, pattern := range patterns {
			for _, path := range matching(t, dir, pattern) {
				testenv.Must(t, os.RemoveAll(path))
			}
		}
	}
}

func overwrite(pattern string) func(*testing.T, string) {
	return func(t *testing.T, dir string) {
		for _, path := range matching(t, dir, pattern) {
			testenv.Must(t, os.WriteFile(path, []byte(strings.Repeat("x", 8192)), 0o600))
		}
	}
}

// startError returns the error that a node without peers reports for dir.
func startError(t *testing.T, dir string) error {
	t.Helper()
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "c", Member: config.MemberID("c", "n1"), MemberName: "n1"})
	if err == nil {
		t.Fatalf("Open accepted the damaged directory (Close: %v), want an error", log.Close())
	}
	return datadir.ExplainOpenError(t.Context(), &config.Config{Name: "n1", Cluster: "c", DataDir: dir}, err)
}

var restoreCommand = regexp.MustCompile("`coordd snapshot restore (.+) --name (\\S+) --cluster (\\S+) --data-dir NEW_DIR`")

// followRestoreAdvice runs the restore that an error advises.
func followRestoreAdvice(t *testing.T, advice error) *datadir.NewCluster {
	t.Helper()
	if advice == nil || !strings.Contains(advice.Error(), "directory of another member") {
		t.Fatalf("got the error %v, want one that advises recovering only another member", advice)
	}
	args := restoreCommand.FindStringSubmatch(advice.Error())
	if args == nil {
		t.Fatalf("got the error %v, want one with a complete restore command", advice)
	}
	r, err := datadir.Restore(t.Context(), datadir.RestoreOptions{File: args[1], Name: args[2], Cluster: args[3], DataDir: t.TempDir()})
	if err != nil {
		t.Fatalf("the advised command %s failed: %v", args[0], err)
	}
	return r
}

// Recover cannot read these directories, so both the node and Recover advise a restore.
func TestRemedyForUnreadableLogWorks(t *testing.T) {
	t.Parallel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for name, damage := range map[string]func(*testing.T, string){
		"missing table":           remove("badger/*.sst"),
		"corrupt table":           overwrite("badger/*.sst"),
		"missing manifest":        remove("badger/MANIFEST"),
		"missing log":             remove("badger"),
		"missing hard-state file": remove("sidecar"),
		"corrupt hard-state file": overwrite("sidecar"),
		"only snapshots":          remove("[^s]*", "sidecar"),
		"log of another directory": func(t *testing.T, dir string) {
			remove("badger")(t, dir)
			testenv.Must(t, os.Rename(filepath.Join(member(t, 0), "badger"), filepath.Join(dir, "badger")))
		},
	} {
		nodetest.Overlap(t, &wg, name, func(t *testing.T) {
			dir := member(t, 3)
			damage(t, dir)
			_, recoverErr := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
			for _, advice := range []error{startError(t, dir), recoverErr} {
				if r := followRestoreAdvice(t, advice); r.Index != 3 {
					t.Errorf("the restore ends at index %d, want 3", r.Index)
				}
			}
		})
	}
}

func TestRemedyForLostWALWorks(t *testing.T) {
	t.Parallel()
	dir := member(t, 3)
	log, err := badgerlog.Open(badgerlog.Options{Dir: dir, ClusterName: "c", Member: config.MemberID("c", "n1"), MemberName: "n1"})
	testenv.Must(t, err)
	unclean, err := os.ReadFile(filepath.Join(dir, datadir.SidecarFile))
	testenv.Must(t, errors.Join(err, log.Close()))
	// The hard-state file of an open log records that the WAL is required.
	testenv.Must(t, os.WriteFile(filepath.Join(dir, datadir.SidecarFile), unclean, 0o600))
	remove("journal")(t, dir)
	if err := startError(t, dir); !strings.Contains(err.Error(), "which can be this one") {
		t.Errorf("the start failed with %v, want the advice to recover this directory", err)
	}
	r, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
	if err != nil || r.Index != 4 {
		t.Errorf("Recover returned %+v, %v, want index 4", r, err)
	}
}

func TestRemedyNamesNoCorruptSnapshot(t *testing.T) {
	t.Parallel()
	dir := member(t, 3)
	corruptState(t, matching(t, dir, "snapshots/*.snap")[0])
	_, recoverErr := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
	remove("badger/MANIFEST")(t, dir)
	for _, err := range []error{recoverErr, startError(t, dir)} {
		if err == nil || !strings.Contains(err.Error(), "restore a backup with `coordd snapshot restore`") {
			t.Errorf("got the error %v, want the advice to restore a backup", err)
		}
	}
}

// corruptState changes a byte of a snapshot that only a complete read detects.
func corruptState(t *testing.T, path string) {
	t.Helper()
	b, err := os.ReadFile(path)
	testenv.Must(t, err)
	at := strings.LastIndex(string(b), "default") // the namespace of the session
	if at < 0 {
		t.Fatalf("snapshot %s has no namespace, want the state of oldEntries", path)
	}
	b[at] ^= 1
	testenv.Must(t, os.WriteFile(path, b, 0o600))
}

func TestRecoverSkipsCorruptSnapshot(t *testing.T) {
	t.Parallel()
	dir := member(t, 2)
	newest := filepath.Join(dir, datadir.SnapshotsDir, "3-4.snap")
	testenv.Must(t, os.Rename(oldSnapshot(t), newest))
	corruptState(t, newest)
	r, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
	if err != nil || r.Index != 4 {
		t.Errorf("Recover returned %+v, %v, want index 4 from the older snapshot and the log", r, err)
	}
}

func TestStartRejectsDirectoryWithOnlyTheBackupOfARecovery(t *testing.T) {
	t.Parallel()
	dir := member(t, 3)
	r, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
	testenv.Must(t, err)
	remove("[^b]*", "ba*")(t, dir)
	if err := startError(t, dir); !strings.Contains(err.Error(), filepath.Base(r.Backup)) {
		t.Errorf("Open returned %v, want an error that names %s", err, filepath.Base(r.Backup))
	}
}
