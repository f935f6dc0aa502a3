package badgerlog

import (
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

func TestBadgerMessageFailsLogUnlessHarmless(t *testing.T) {
	t.Parallel()
	for format, want := range map[string]bool{"while deleting file: %s, err: %v": false, "unknown %s: %v": true} {
		var got error
		l := &badgerLogger{log: hclog.NewNullLogger()}
		l.onError(func(err error) { got = err })
		l.Warningf(format, "00001.mem", unix.EPERM)
		if (got != nil) != want {
			t.Errorf("Warningf(%q) reported %v, want a failure: %v", format, got, want)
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
