package datadir_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
)

// addVolumeFiles creates the directories of a new volume, and checks that the test leaves them.
func addVolumeFiles(t *testing.T, dir string) string {
	t.Helper()
	for _, name := range []string{"lost+found", ".snapshot"} {
		testenv.Must(t, os.Mkdir(filepath.Join(dir, name), 0o700))
		t.Cleanup(func() {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
				t.Errorf("Stat returned %v, want %s to remain", err, name)
			}
		})
	}
	return dir
}

func TestRestoreCanBeRetried(t *testing.T) {
	t.Parallel()
	o := datadir.RestoreOptions{File: oldSnapshot(t), DataDir: addVolumeFiles(t, t.TempDir()), Name: "n1", Cluster: "c", Domain: 8}
	work := filepath.Join(o.DataDir, "unfinished-restore")
	restore := func(when string) *datadir.NewCluster {
		t.Helper()
		r, err := datadir.Restore(t.Context(), o)
		if err != nil {
			t.Fatalf("Restore %s returned %v, want nil", when, err)
		}
		testenv.Must(t, datadir.CheckFinished(o.DataDir))
		return r
	}
	reject := func(when string, o datadir.RestoreOptions, want string) {
		t.Helper()
		if _, err := datadir.Restore(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("Restore %s returned %v, want %q", when, err, want)
		}
	}

	testenv.Must(t, os.MkdirAll(filepath.Join(work, "badger", "incomplete"), 0o700))
	missing := o
	missing.File += "x"
	reject("of a missing file", missing, "no such file")
	if datadir.CheckFinished(o.DataDir) == nil {
		t.Error("CheckFinished after a failed retry returned nil, want an error")
	}
	concurrent := o
	o.Progress = func(string, int64, int64) { reject("during a restore", concurrent, "in use") }
	restore("after interrupted staging")
	o.Progress = nil

	testenv.Must(t, os.Mkdir(work, 0o700))
	testenv.Must(t, os.Rename(filepath.Join(o.DataDir, datadir.SidecarFile), filepath.Join(work, datadir.SidecarFile)))
	notes := filepath.Join(o.DataDir, "notes")
	testenv.Must(t, os.WriteFile(notes, nil, 0o600))
	reject("next to an unknown file", o, "contains notes")
	testenv.Must(t, os.Remove(notes))
	finished := restore("after an interrupted move")

	testenv.Must(t, os.Mkdir(work, 0o700))
	for _, when := range []string{"after an interrupted cleanup", "after success"} {
		if r := restore(when); *r != *finished {
			t.Errorf("Restore %s returned %+v, want %+v", when, r, finished)
		}
	}
	other := o
	other.Domain++
	reject("with another domain", other, "is not empty")

	node := nodetest.StartRestored(t, finished)
	checkIDsAreNew(t, node)
	reject("under a running node", o, "is not empty")
	node.Stop()
	testenv.Must(t, os.Mkdir(work, 0o700))
	reject("after a node used the directory", o, "is not empty")
}

func TestRecoverLeavesVolumeFiles(t *testing.T) {
	t.Parallel()
	if _, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: addVolumeFiles(t, member(t, 0)), AcceptLoss: true}); err != nil {
		t.Errorf("Recover returned %v, want nil", err)
	}
}
