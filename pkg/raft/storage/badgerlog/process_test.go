package badgerlog

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// childDir is the environment variable that makes the test binary append to a directory until it is
// killed.
const childDir = "COORDD_BADGERLOG_TEST_CHILD"

// child appends entries and prints each acknowledged index, or prints the error from Open.
func child(dir string) int {
	l, err := Open(childOptions(dir))
	if err != nil {
		fmt.Println(err)
		return 1
	}
	if filepath.Base(dir) == compactingDir {
		fmt.Println(compactingChild(l))
		return 1
	}
	last := l.State().Last
	for {
		fmt.Println(last)
		es := storagetest.Entries(last+1, last+1+last%7, 3, 200)
		if err := l.Append(storage.Batch{HardState: hs(3, 1, last), TruncateAfter: last, Entries: es}); err != nil {
			fmt.Println(err)
			return 1
		}
		last += uint64(len(es))
	}
}

// compactingChild is like child, but keeps the sweeper deleting value log files.
func compactingChild(l *Log) error {
	for last := l.State().Last; ; last += 20 {
		fmt.Println(last)
		if err := l.Append(storage.Batch{HardState: hs(3, 1, last), TruncateAfter: last, Entries: storagetest.Entries(last+1, last+20, 3, 20_000)}); err != nil {
			return err
		}
		if err := l.Compact(last); err != nil {
			return err
		}
	}
}

// compactingDir is the name of a directory in which the child compacts.
const compactingDir = "compacting"

// TestProcessKillDuringReclaim kills a process soon after a value log file disappears, which
// happens while Badger is closed.
func TestProcessKillDuringReclaim(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), compactingDir)
	for round := range 3 {
		p, lines := startChild(t, dir)
		var acked atomic.Uint64
		var reader sync.WaitGroup
		reader.Go(func() {
			for lines.Scan() {
				n, err := strconv.ParseUint(lines.Text(), 10, 64)
				if err != nil {
					t.Errorf("round %d: child printed %q, want an index", round, lines.Text())
				}
				acked.Store(n)
			}
		})
		testenv.Eventually(t, "the child to open the log", func() bool { return acked.Load() > 0 })
		files := valueLogs(t, dir)
		testenv.Eventually(t, "the child to delete a value log file", func() bool {
			_, err := os.Stat(files[len(files)-1])
			return errors.Is(err, os.ErrNotExist)
		})
		p.Kill()
		reader.Wait()
		l := mustOpen(t, childOptions(dir))
		s := l.State()
		if s.Recovering != nil || s.Last < acked.Load() {
			t.Fatalf("round %d: Open returned %+v, want all %d acknowledged entries", round, s, acked.Load())
		}
		storagetest.WantBehind(t, l, s.Base.Last, storagetest.Entries(s.First, s.Last, 3, 20_000))
		must(t, l.Close())
	}
}

func childOptions(dir string) Options {
	return Options{Dir: dir, ClusterName: "test", Member: 1, MemberName: "a", MemTableBytes: minMemTableBytes, ReserveBytes: 1, BallastBytes: -1}
}

func startChild(t *testing.T, dir string) (*testenv.Process, *bufio.Scanner) {
	t.Helper()
	exe, err := os.Executable()
	must(t, err)
	cmd := exec.Command(exe)
	cmd.Env = append(os.Environ(), childDir+"="+dir)
	out, in, err := os.Pipe()
	must(t, err)
	defer in.Close()
	t.Cleanup(func() { out.Close() })
	cmd.Stdout = in
	return testenv.Start(t, cmd), bufio.NewScanner(out)
}

// TestProcessKillKeepsAcknowledgedEntries repeatedly kills a process during appends and verifies
// that all acknowledged entries survive.
func TestProcessKillKeepsAcknowledgedEntries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	total := 0
	for round := range 5 {
		p, lines := startChild(t, dir)
		acked, reads := 0, 0
		for lines.Scan() {
			n, err := strconv.Atoi(lines.Text())
			if err != nil {
				t.Fatalf("round %d: %s", round, lines.Text())
			}
			if n < total {
				t.Fatalf("round %d: the log ends at %d, %d was acknowledged", round, n, total)
			}
			acked = n
			if reads++; reads == 60+37*round {
				must(t, p.Signal(os.Kill)) // keep reading the indexes printed before it dies
			}
		}
		<-p.Done()
		total = acked
	}
	l := mustOpen(t, childOptions(dir))
	s := l.State()
	if s.Recovering != nil || s.Last < uint64(total) {
		t.Fatalf("state %+v, acknowledged %d", s, total)
	}
	wantPrefix(t, l, storagetest.Entries(1, s.Last, 3, 200), s.Last)
	t.Logf("%d entries through 5 kills", total)
}

// Opening a locked directory fails with an error that names the directory and the owning process.
func TestDirLockRejectsSecondProcess(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p, lines := startChild(t, dir)
	if !lines.Scan() {
		t.Fatal("child process did not start")
	}
	// The owner keeps writing, so this test cannot compare the files as wantRejected does.
	l, err := Open(childOptions(dir))
	if err == nil {
		l.Close()
	}
	rejection, ok := errors.AsType[*RefusedError](err)
	if !ok || !errors.Is(err, ErrInUse) || rejection.Dir != dir || rejection.Advice == "" {
		t.Fatalf("Open returned %v, want ErrInUse with the directory and advice", err)
	}
	for _, part := range []string{dir, fmt.Sprintf("process ID %d", p.PID())} {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("got %v, want an error that names %s", err, part)
		}
	}
	p.Kill()
	mustOpen(t, childOptions(dir)).Close()
}

func TestOptionsValidation(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*Options){
		"no directory": func(o *Options) { o.Dir = "" },
		"no member":    func(o *Options) { o.Member = 0 },
		"no cluster":   func(o *Options) { o.ClusterName = "" },
		"long name":    func(o *Options) { o.MemberName = strings.Repeat("x", 256) },
		"tiny tables":  func(o *Options) { o.MemTableBytes = 1 },
		"huge tables":  func(o *Options) { o.MemTableBytes = maxMemTableBytes + 1 },
		"a file":       func(o *Options) { o.Dir += "/file" },
	} {
		opt := testOptions(t, t.TempDir())
		must(t, os.WriteFile(opt.Dir+"/file", nil, 0o600))
		spoil(&opt)
		if _, err := Open(opt); err == nil {
			t.Errorf("%s: no error", name)
		} else if errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
