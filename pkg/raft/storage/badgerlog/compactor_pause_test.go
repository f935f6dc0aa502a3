package badgerlog

import (
	"reflect"
	"testing"
	"time"

	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// compactorsStopped reports whether Badger has told its compactors to exit.
func compactorsStopped(l *Log) bool {
	l.commitMu.Lock()
	defer l.commitMu.Unlock()
	closer := *pointerAt[*z.Closer](reflect.ValueOf(l.db), "closers.compactors")
	return closer.Ctx().Err() != nil
}

func TestCompactorsPauseWhileBadgerIsIdle(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	opt.compactorRest = 50 * time.Millisecond
	l := mustOpen(t, opt)
	want := new(storagetest.Model)
	for range 2 {
		testenv.Eventually(t, "the compactors to pause", func() bool { return compactorsStopped(l) })
		// Without compactors, Badger would stall after four memtables.
		for range 20 {
			first := uint64(len(want.Log) + 1)
			es := storagetest.Entries(first, first+399, 1, 50)
			storagetest.Append(t, l, hs(1, 1, 0), es...)
			want.Log = append(want.Log, es...)
		}
		drained(t, l)
	}
	testenv.Eventually(t, "the compactors to pause", func() bool { return compactorsStopped(l) })
	want.CheckContent(t, l)
	must(t, l.Close())
}

func TestCompactorPauseRewritesNoTable(t *testing.T) {
	t.Parallel()
	opt := made(t, storagetest.Entries(1, 20, 1, 50)) // closing has left one table in level 0
	opt.compactorRest = time.Millisecond
	l := mustOpen(t, opt)
	testenv.Eventually(t, "the compactors to pause", func() bool { return compactorsStopped(l) })
	storagetest.Append(t, l, hs(1, 1, 0), storagetest.Entries(21, 21, 1, 50)...)
	drained(t, l)
	if got := l.db.Levels()[0].NumTables; got != 1 {
		t.Errorf("level 0 has %d tables after a pause, want the 1 from before", got)
	}
}
