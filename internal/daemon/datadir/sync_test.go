//go:build integration

package datadir_test

import (
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/synctrace"
)

func TestRestoreSyncsNewDirectoriesBeforeStaging(t *testing.T) {
	t.Parallel()
	got := synctrace.Run(t, func(dir string) {
		o := datadir.RestoreOptions{File: oldSnapshot(t), DataDir: filepath.Join(dir, "a/b"), Name: "n1", Cluster: "c"}
		_, err := datadir.Restore(t.Context(), o)
		testenv.Must(t, err)
	})
	want := []string{"mkdir a", "sync .", "mkdir a/b", "sync a", "mkdir a/b/unfinished-restore", "sync a/b"}
	if diff := cmp.Diff(want, got[:min(len(got), len(want))]); diff != "" {
		t.Errorf("Restore began with other system calls (-want +got):\n%s", diff)
	}
}
