package badgerlog

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// Badger logs a failed compaction as a warning and retries it 50 ms later, even if the MANIFEST
// sync failed.
func TestCompactionFailureIsFatal(t *testing.T) {
	t.Parallel()
	noRoom := fmt.Errorf("while creating table: 7.sst err: %+v", unix.ENOSPC) // wrapped as Badger does
	for _, c := range []struct {
		emit   func(*badgerLogger)
		failed bool
	}{
		{func(l *badgerLogger) { l.Warningf("While running doCompact: %v\n", unix.EIO) }, true},
		{func(l *badgerLogger) {
			l.Warningf("[Compactor: %d] LOG Compact FAILED with error: %+v: %+v", 0, unix.EIO, "a plan")
		}, true},
		{func(l *badgerLogger) { l.Errorf("error flushing memtable to disk: %v, retrying", noRoom) }, true},
		// A full disk is not a failed sync: Badger removes the partial table, and the reserve
		// remains for a retry.
		{func(l *badgerLogger) { l.Warningf("While running doCompact: %v\n", noRoom) }, false},
		{func(l *badgerLogger) {
			l.Warningf("While running doCompact: %v\n", errors.New("Unable to fill tables"))
		}, false},
		{func(l *badgerLogger) { l.Warningf("MANIFEST delete: table %d has already been removed", 7) }, false},
		// When two compactions race, the loser finds that its tables have moved and changes
		// nothing.
		{func(l *badgerLogger) {
			l.Warningf("[Compactor: %d] LOG Compact FAILED with error: %+v: %+v", 0, errors.New("there is a non-empty level 5 above base level 6"), "a plan")
		}, false},
		{func(l *badgerLogger) { l.Errorf("while deleting file: %s, err: %v", "00001.mem", unix.EPERM) }, false},
		{func(l *badgerLogger) { l.Warningf("unknown message: %v", unix.EPERM) }, true},
		// A partial MANIFEST record would precede the next record and look like corruption on the
		// next open.
		{func(l *badgerLogger) {
			l.Warningf("While running doCompact: %v\n", &fs.PathError{Op: "write", Path: "/data/badger/MANIFEST", Err: unix.ENOSPC})
		}, true},
	} {
		var got error
		l := &badgerLogger{log: hclog.NewNullLogger()}
		l.onError(func(err error) { got = err })
		if c.emit(l); (got != nil) != c.failed {
			t.Errorf("got error %v, want failure: %v", got, c.failed)
		}
	}
}

// After a failed sync, not even Badger may write. Its flush on close would delete its WAL while
// relying on a MANIFEST that may not be durable.
func TestFlushIsSkippedAfterFailure(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 20, 1, 100)
	storagetest.Append(t, l, hs(1, 1, 0), es...)
	settled(t, l)
	l.failInBackground(unix.EIO)
	path := filepath.Join(opt.Dir, badgerDir)
	logs := globFiles(t, path, "*"+badgerview.MemtableSuffix)
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	tables, err := filepath.Glob(filepath.Join(path, "*.sst"))
	must(t, err)
	if now := globFiles(t, path, "*"+badgerview.MemtableSuffix); len(now) != len(logs) || len(tables) > 0 {
		t.Errorf("write-ahead logs %v, then %v and tables %v", logs, now, tables)
	}
	again := mustOpen(t, opt)
	defer again.Close()
	storagetest.Want(t, again, es)
}
