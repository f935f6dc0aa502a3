package badgerview

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/options"

	"github.com/coordd/coordd/internal/raft/memberfiles"
	"github.com/coordd/coordd/internal/test/testenv"
)

func openBadger(t *testing.T, dir string) *badger.DB {
	t.Helper()
	db, err := badger.Open(badger.DefaultOptions(dir).WithLogger(nil).WithCompression(options.None).WithBlockCacheSize(0).
		WithMemTableSize(256 << 10).WithValueThreshold(100).WithValueLogFileSize(1 << 20))
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, db.Close()) })
	return db
}

func TestBadgerWritesKnownFormat(t *testing.T) {
	t.Parallel()
	if err := CheckFormat(openBadger(t, t.TempDir())); err != nil {
		t.Errorf("CheckFormat returned %q, want nil; update files.go, log_file.go, value_log.go or view.go", err)
	}
}

func TestCheckFormatRejectsUnexpectedRecords(t *testing.T) {
	t.Parallel()
	db := openBadger(t, t.TempDir())
	testenv.Must(t, db.Update(func(txn *badger.Txn) error {
		return txn.SetEntry(badger.NewEntry([]byte("key"), nil).WithDiscard())
	}))
	if err := CheckFormat(db); err == nil || !strings.Contains(err.Error(), "memtable file: the records have the flags") {
		t.Errorf("CheckFormat returned %v, want an error for the flags", err)
	}
}

func TestBadgerUsesKnownFileNames(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first := openBadger(t, dir)
	testenv.Must(t, first.Update(func(txn *badger.Txn) error { return txn.Set([]byte("key"), nil) }))
	testenv.Must(t, first.Close()) // writes a table
	openBadger(t, dir)
	entries, err := os.ReadDir(dir)
	testenv.Must(t, err)
	var keyFiles []string
	for _, entry := range entries {
		if HoldsKeys(entry.Name()) {
			keyFiles = append(keyFiles, entry.Name())
		}
		if entry.Name() != PIDName && !marksUsedDirectory(t, entry.Name()) {
			t.Errorf("memberfiles.List ignores Badger's file %s, want a match; update files.go and "+
				"internal/raft/memberfiles/list.go", entry.Name())
		}
	}
	if len(keyFiles) != 2 {
		t.Errorf("HoldsKeys selected %v from %v, want a table and a memtable; update files.go", keyFiles, entries)
	}
	if _, err := os.Stat(filepath.Join(dir, DiscardName)); err != nil {
		t.Errorf("Stat returned %q, want Badger's statistics; update DiscardName in files.go", err)
	}
	pid, err := os.ReadFile(filepath.Join(dir, PIDName))
	if err != nil || strings.TrimSpace(string(pid)) != strconv.Itoa(os.Getpid()) {
		t.Errorf("ReadFile returned %q and %v, want the process ID; update PIDName in files.go", pid, err)
	}
}

func marksUsedDirectory(t *testing.T, name string) bool {
	dir := t.TempDir()
	testenv.Must(t, os.Mkdir(filepath.Join(dir, "badger"), 0o700))
	testenv.Must(t, os.WriteFile(filepath.Join(dir, "badger", name), nil, 0o600))
	names, err := memberfiles.List(dir)
	testenv.Must(t, err)
	return len(names) > 0
}
