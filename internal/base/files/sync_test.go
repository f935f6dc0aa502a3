//go:build integration

package files

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/test/testenv/synctrace"
)

func TestDurableWritesSyncInOrder(t *testing.T) {
	t.Parallel()
	got := synctrace.Run(t, func(dir string) {
		err := errors.Join(
			MakeDir(filepath.Join(dir, "a/b")),
			MakeDir(filepath.Join(dir, "a")),
			WriteFile(filepath.Join(dir, "a/c"), nil, 0o600),
			Replace(filepath.Join(dir, "a/c"), func(*os.File) error { return nil }),
		)
		if err != nil {
			t.Fatal(err)
		}
	})
	want := []string{
		"mkdir a", "sync .", "mkdir a/b", "sync a",
		"sync a/.c.N", "rename a/c", "sync a",
		"sync a/c.new", "rename a/c", "sync a",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the writes made other system calls (-want +got):\n%s", diff)
	}
}
