//go:build integration

package snapstore

import (
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv/synctrace"
)

func TestOpenSyncsNewDirectories(t *testing.T) {
	t.Parallel()
	got := synctrace.Run(t, func(dir string) { mustOpen(t, Options{Dir: filepath.Join(dir, "a/b")}) })
	want := []string{"mkdir a", "sync .", "mkdir a/b", "sync a", "sync a"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("Open made other system calls (-want +got):\n%s", diff)
	}
}
