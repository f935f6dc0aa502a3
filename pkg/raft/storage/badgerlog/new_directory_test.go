package badgerlog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// directoryWith creates the given files. A name that ends with a slash becomes an empty directory.
func directoryWith(t *testing.T, names ...string) Options {
	t.Helper()
	opt := testOptions(t, t.TempDir())
	for _, name := range names {
		parent, file := filepath.Split(name)
		must(t, os.MkdirAll(filepath.Join(opt.Dir, parent), 0o700))
		if file != "" {
			must(t, os.WriteFile(filepath.Join(opt.Dir, name), []byte("data"), 0o600))
		}
	}
	return opt
}

func TestOpenRejectsFilesOfAnEarlierStart(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"snapshots/3-1200.snap", "snapshots/3-1200.snap.new-17", "snapshots/3-1200-88123.part", "journal",
		"journal.lost", "journal.new", "ballast", "before-repair/sidecar", "before-repair.new/badger/MANIFEST",
		"before-recover-20260101T000000Z/sidecar",
	} {
		t.Run(name, func(t *testing.T) {
			rejected := wantRejected(t, directoryWith(t, name, "badger/"), ErrLogLost)
			if want, _, _ := strings.Cut(name, "/"); !strings.Contains(rejected.Detail, "contains "+want) {
				t.Errorf("Open returned %v, want an error that names %s", rejected, want)
			}
		})
	}
}

func TestOpenAcceptsInterruptedFirstStartAndEmptyMountPoints(t *testing.T) {
	t.Parallel()
	opt := directoryWith(t, "LOCK", "sidecar.new", "badger/lost+found/", "snapshots/lost+found/",
		"snapshots/backup.snap", "before-repair/")
	must(t, mustOpen(t, opt).Close())
}

func TestOpenNeverStartsEmptyAfterLosingSomeFiles(t *testing.T) {
	t.Parallel()
	names := []string{sidecarName, walName, badgerDir, "snapshots"}
	for lost := range 1<<len(names) - 1 { // every subset but the full one
		opt := made(t, storagetest.Entries(1, 3, 1, 10))
		must(t, os.CopyFS(opt.Dir, os.DirFS(directoryWith(t, "snapshots/1-2.snap").Dir)))
		must(t, os.RemoveAll(filepath.Join(opt.Dir, ballastName)))
		var removed []string
		for i, name := range names {
			if lost&(1<<i) != 0 {
				must(t, os.RemoveAll(filepath.Join(opt.Dir, name)))
				removed = append(removed, name)
			}
		}
		l, err := openOrLeaveUnchanged(t, opt)
		if err != nil {
			continue
		}
		if last := l.State().Last; last != 3 {
			t.Errorf("Open without %v returned a log that ends at index %d, want 3 or an error", removed, last)
		}
		must(t, l.Close())
	}
}
