package badgerlog

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// must fails the test if err is not nil.
func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// copyFile replaces the file to with a copy of from, which must have no writer.
func copyFile(to, from string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, data, 0o600)
}

// globFiles returns the files in dir that match pattern, and fails the test if there are none.
func globFiles(t testing.TB, dir, pattern string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(list) == 0 {
		t.Fatalf("no %s in %s (%v)", pattern, dir, err)
	}
	return list
}

// flip corrupts one byte of a file.
func flip(t testing.TB, path string, off int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], off); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0x5a
	if _, err := f.WriteAt(b[:], off); err != nil {
		t.Fatal(err)
	}
}

// settled waits until the hard-state file has the mark of the last batch.
func settled(t testing.TB, l *Log) {
	t.Helper()
	testenv.Eventually(t, "the mark follows", func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		_, due := l.ledger.MarkDue()
		return !due && l.marking == nil && l.ledger.Slot.Mark == l.ledger.Record.End
	})
}

// drained waits until Badger has stored all queued parts.
func drained(t testing.TB, l *Log) {
	t.Helper()
	must(t, l.queue.flush(true))
}

// in modifies a closed log directly through Badger.
func in(t testing.TB, dir string, change func(txn *badger.Txn) error) {
	t.Helper()
	opt := testOptions(t, dir)
	must(t, opt.complete())
	db, err := badger.Open(opt.badgerOptions(filepath.Join(dir, badgerDir), nil))
	must(t, err)
	defer db.Close()
	must(t, db.Update(change))
}

// edit replaces the value of a key in a closed log. A nil result deletes the key.
func edit(t testing.TB, dir string, key []byte, change func(value []byte) []byte) {
	t.Helper()
	in(t, dir, func(txn *badger.Txn) error {
		item, err := txn.Get(key)
		if err != nil {
			return err
		}
		value, err := item.ValueCopy(nil)
		if err != nil {
			return err
		}
		if value = change(value); value == nil {
			return txn.Delete(key)
		}
		return txn.Set(key, value)
	})
}

// lose deletes a key from a closed log.
func lose(t testing.TB, dir string, key []byte) {
	t.Helper()
	edit(t, dir, key, func([]byte) []byte { return nil })
}

// entryKey returns the key of the entry at index.
func entryKey(index uint64) []byte { return ledger.AppendEntryKey(nil, index) }

// change rewrites an entry of a closed log with a valid checksum. f may modify the entry and its
// previous hash.
func change(t testing.TB, dir string, index uint64, f func(e *raft.Entry, prev *storage.Hash)) {
	t.Helper()
	edit(t, dir, entryKey(index), func(value []byte) []byte {
		e, prev, _, err := ledger.ParseEntryValue(value)
		must(t, err)
		f(&e, &prev)
		value, _ = ledger.AppendEntryValue(nil, prev, &e)
		return value
	})
}

// rewriteRecord replaces the record of a closed log.
func rewriteRecord(t testing.TB, dir string, f func(r *ledger.Record) []byte) {
	t.Helper()
	edit(t, dir, ledger.RecordKey, func(value []byte) []byte {
		r, err := ledger.ParseRecord(value)
		must(t, err)
		return f(&r)
	})
}

// in returns the options for a copy of the directory.
func (o Options) in(dir string) Options {
	o.Dir = dir
	return o
}

// wantRejected verifies that Open rejects a directory with the given cause, and changes no file.
func wantRejected(t testing.TB, opt Options, cause error) *RefusedError {
	t.Helper()
	l, err := openOrLeaveUnchanged(t, opt)
	if err == nil {
		l.Close()
		t.Fatalf("opened, want %v; state %+v", cause, l.State())
	}
	var rejected *RefusedError
	if !errors.As(err, &rejected) || !errors.Is(err, cause) {
		t.Fatalf("%v, want %v", err, cause)
	}
	if rejected.Dir != opt.Dir || rejected.Advice == "" {
		t.Errorf("%v: error must include the directory and advice", err)
	}
	if strings.ContainsAny(err.Error(), "\r\n") {
		t.Errorf("error %q spans multiple lines", err)
	}
	return rejected
}

// openOrLeaveUnchanged is like Open, and fails the test if a failed Open has changed a file.
func openOrLeaveUnchanged(t testing.TB, opt Options) (*Log, error) {
	t.Helper()
	before := crash.Read(t, opt.Dir)
	l, err := Open(opt)
	if err == nil {
		return l, nil
	}
	if changed := before.Changes(crash.Read(t, opt.Dir)); len(changed) > 0 {
		t.Errorf("Open changed the files %v, want no change before the error %q", changed, err)
	}
	return nil, err
}

func hs(term uint64, vote raft.MemberID, commit uint64) raft.HardState {
	return raft.HardState{Term: term, Vote: vote, Commit: commit}
}

// made creates a closed log with the given entries and returns its options.
func made(t testing.TB, es []raft.Entry) Options {
	t.Helper()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	term := es[len(es)-1].Term
	for i := 0; i < len(es); i += 50 {
		storagetest.Append(t, l, hs(term, 1, uint64(i)), es[i:min(i+50, len(es))]...)
	}
	must(t, l.Close())
	return opt
}

// wantPrefix verifies that a log contains exactly the first n entries of es.
func wantPrefix(t testing.TB, l *Log, es []raft.Entry, n uint64) {
	t.Helper()
	if got := l.State().Last; got != n {
		t.Fatalf("last %d, want %d", got, n)
	}
	storagetest.Want(t, l, es[:n])
}

// wantIntact opens a log and verifies that it contains the first n entries of es and is not in
// recovery.
func wantIntact(t testing.TB, opt Options, es []raft.Entry, n uint64) *Log {
	t.Helper()
	l := mustOpen(t, opt)
	wantPrefix(t, l, es, n)
	if s := l.State(); s.Recovering != nil {
		t.Fatalf("state %+v", s)
	}
	return l
}

// room simulates a disk with ample free space and returns the value for the test to change.
func (o *Options) room() *atomic.Int64 {
	free := new(atomic.Int64)
	free.Store(ample)
	o.freeBytes = func(string) (int64, error) { return free.Load(), nil }
	return free
}

const ample = 1 << 40

var _ storage.Observer = (*watcher)(nil)

type watcher struct {
	syncs, entries, bytes int
	size                  int64
	recovering            []bool
}

func (w *watcher) LogSync(_ float64, bytes, entries int) {
	w.syncs++
	w.bytes += bytes
	w.entries += entries
}
func (w *watcher) DBSize(bytes int64) { w.size = bytes }
func (w *watcher) Recovering(r bool)  { w.recovering = append(w.recovering, r) }
