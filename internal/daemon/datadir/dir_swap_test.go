package datadir

import (
	"os"
	"path/filepath"
	"testing"
)

func TestCheckFinishedRejectsUnreadableDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	if err := CheckFinished(dir); err != nil {
		t.Errorf("CheckFinished of a missing directory returned %v, want nil", err)
	}
	// Unlike missing permissions, a symlink loop stops root too.
	if err := os.Symlink(dir, dir); err != nil {
		t.Fatal(err)
	}
	if err := CheckFinished(dir); err == nil {
		t.Error("CheckFinished of an unreadable directory returned nil, want an error")
	}
}
