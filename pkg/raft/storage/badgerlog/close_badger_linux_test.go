package badgerlog

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// wantNoOpenFiles verifies that the process has no descriptor or mapping of a file in dir.
func wantNoOpenFiles(t *testing.T, dir string) {
	t.Helper()
	mappings, err := os.ReadFile("/proc/self/maps")
	must(t, err)
	open := strings.Split(string(mappings), "\n")
	for _, link := range globFiles(t, "/proc/self/fd", "*") {
		target, _ := os.Readlink(link) // other tests close their files
		open = append(open, target)
	}
	for _, file := range open {
		if strings.Contains(file, dir) {
			t.Errorf("Close left %s open, want no open file", file)
		}
	}
}

// obstruct keeps Badger from creating its next files, and returns a function that removes the fault.
func obstruct(t *testing.T, l *Log, pattern string) (repair func()) {
	var paths []string
	for id := range 50 {
		path := filepath.Join(l.opt.Dir, badgerDir, fmt.Sprintf(pattern, id))
		if os.Mkdir(path, 0o700) == nil {
			paths = append(paths, path)
		}
	}
	return func() {
		for _, path := range paths {
			must(t, os.Remove(path))
		}
	}
}

func TestCloseReleasesFilesWithoutFlush(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"full disk", "failed sync", "failed flush"} {
		t.Run(fault, func(t *testing.T) {
			opt := testOptions(t, t.TempDir())
			free := opt.room()
			l := mustOpen(t, opt)
			es := storagetest.Entries(1, 20, 1, 200)
			storagetest.Append(t, l, hs(1, 1, 0), es...)
			drained(t, l)
			repair := func() { free.Store(ample) }
			switch fault {
			case "full disk":
				free.Store(0)
			case "failed sync":
				l.failInBackground(syscall.EIO)
			case "failed flush":
				repair = obstruct(t, l, "%06d.sst")
			}
			wantErr := fault == "failed flush"
			if err := l.Close(); (err != nil) != wantErr {
				t.Errorf("Close returned %v, want an error: %v", err, wantErr)
			}
			wantNoOpenFiles(t, opt.Dir)
			repair()
			wantIntact(t, opt, es, 20)
		})
	}
}

func TestLogReopensAfterBadgerFailsToCreateFile(t *testing.T) {
	t.Parallel()
	for pattern, size := range map[string]int{"%06d.sst": 100, "%05d.mem": 100, "%06d.vlog": 2000} {
		t.Run(filepath.Ext(pattern), func(t *testing.T) {
			opt := testOptions(t, t.TempDir())
			opt.MemTableBytes = minMemTableBytes
			l := mustOpen(t, opt)
			repair := obstruct(t, l, pattern)
			view := l.db.NewTransaction(false) // a read that began before the failure
			var last uint64
			for ; ; last += 100 {
				es := storagetest.Entries(last+1, last+100, 1, size)
				if l.Append(storage.Batch{HardState: hs(1, 1, 0), TruncateAfter: last, Entries: es}) != nil {
					break
				}
			}
			if _, err := l.iterate(view, allEntries); err == nil {
				t.Fatal("iterate succeeded, want the log's failure")
			}
			view.Discard()
			must(t, l.Close())
			wantNoOpenFiles(t, opt.Dir)
			repair()
			l = mustOpen(t, opt)
			s := l.State()
			if s.Recovering != nil || s.Last < last {
				t.Fatalf("Open returned %+v, want all %d acknowledged entries", s, last)
			}
			storagetest.Want(t, l, storagetest.Entries(1, s.Last, 1, size))
		})
	}
}

// badger.Open starts to flush the memtables of a crash before the log can reach Badger's fields.
func TestFailedFlushDuringOpenKeepsLog(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	opt.MemTableBytes = minMemTableBytes
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 20, 1, 100)
	storagetest.Append(t, l, hs(1, 1, 0), es...)
	drained(t, l)
	repair := obstruct(t, l, "%06d.sst")
	if l.Close() == nil {
		t.Fatal("Close returned nil, want a failed flush")
	}
	memtable := func(id int) string { return filepath.Join(opt.Dir, badgerDir, fmt.Sprintf("%05d.mem", id)) }
	for id := 2; id <= 5; id++ { // more than Badger's queue usually holds
		must(t, copyFile(memtable(id), memtable(1)))
	}
	if l, err := Open(opt); err == nil {
		testenv.Eventually(t, "the flush to fail", func() bool { return l.err() != nil })
		must(t, l.Close())
	}
	if got := globFiles(t, filepath.Join(opt.Dir, badgerDir), "*.mem"); len(got) < 5 {
		t.Errorf("Open left the memtables %v, want all five, without a retry of the flush", got)
	}
	wantNoOpenFiles(t, opt.Dir)
	repair()
	wantIntact(t, opt, es, 20)
}
