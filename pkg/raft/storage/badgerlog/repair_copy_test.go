package badgerlog

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// wantRepairCopy verifies that dir has a copy of the log's files from before a repair.
func wantRepairCopy(t *testing.T, dir string, before crash.Contents) {
	t.Helper()
	changed := before.Changes(crash.Read(t, filepath.Join(dir, "before-repair")))
	if changed = slices.DeleteFunc(changed, func(name string) bool { return name == lockName }); len(changed) > 0 {
		t.Errorf("the copy differs in the files %v, want the files from before Open", changed)
	}
}

func TestRepairKeepsCopyUntilRecoveryCompletes(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 20, 2, 40)
	opt := made(t, es)
	lose(t, opt.Dir, entryKey(15))
	before := crash.Read(t, opt.Dir)
	must(t, mustOpen(t, opt).Close())
	l := mustOpen(t, opt)
	wantPrefix(t, l, es, 14)
	wantRepairCopy(t, opt.Dir, before)

	storagetest.Append(t, l, hs(2, 1, 0), es[14:]...)
	testenv.Eventually(t, "the deletion of the copy", func() bool {
		have, err := exists(filepath.Join(opt.Dir, "before-repair"))
		must(t, err)
		return !have
	})
}

func TestRepairProceedsWithoutSpaceForCopy(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 20, 2, 40)
	opt := made(t, es)
	lose(t, opt.Dir, entryKey(15))
	opt.room().Store(3 * opt.ReserveBytes)
	wantPrefix(t, mustOpen(t, opt), es, 14)
	if copies, err := filepath.Glob(filepath.Join(opt.Dir, "before-repair*")); err != nil || len(copies) > 0 {
		t.Errorf("Open on a nearly full disk created %v (%v), want no copy", copies, err)
	}
}

func TestWALOfAnotherDirectoryIsKept(t *testing.T) {
	t.Parallel()
	es := storagetest.Entries(1, 3, 1, 4)
	foreign := filepath.Join(made(t, es).Dir, walName)
	want, err := os.ReadFile(foreign)
	must(t, err)
	opt := made(t, es)
	must(t, copyFile(filepath.Join(opt.Dir, walName), foreign))
	must(t, mustOpen(t, opt).Close())
	if got, err := os.ReadFile(filepath.Join(opt.Dir, walName+".lost")); !slices.Equal(got, want) {
		t.Errorf("Open of a closed directory kept %d bytes (%v), want the foreign WAL", len(got), err)
	}

	opt = testOptions(t, t.TempDir())
	must(t, copyFile(filepath.Join(opt.Dir, walName), foreign))
	wantRejected(t, opt, ErrLogLost)
}
