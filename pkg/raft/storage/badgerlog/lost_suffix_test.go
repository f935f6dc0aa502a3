package badgerlog

import (
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/storagetest"
)

// A log that lost acknowledged entries stays in recovery, across restarts, until it has them again.
func TestLogSuffixLoss(t *testing.T) {
	t.Parallel()
	opt := testOptions(t, t.TempDir())
	l := mustOpen(t, opt)
	es := storagetest.Entries(1, 20, 3, 40)
	storagetest.Append(t, l, hs(3, 1, 5), es[:12]...)
	settled(t, l)
	old := crash.Image(t, opt.Dir)
	storagetest.Append(t, l, hs(4, 2, 11), es[12:]...)
	settled(t, l)
	_, mark := l.Mark()
	l.Close()
	// Roll back the log but not the hard-state file.
	opt.Dir = old
	must(t, copyFile(filepath.Join(old, sidecarName), filepath.Join(l.opt.Dir, sidecarName)))
	w := &watcher{}
	opt.Observer = w
	want := func(last uint64, recovering bool) {
		t.Helper()
		wantPrefix(t, l, es, last)
		s := l.State()
		if (s.Recovering != nil) != recovering || recovering && *s.Recovering != mark {
			t.Fatalf("recovering %+v, want %v to %+v", s.Recovering, recovering, mark)
		}
		if s.HardState.Term != 4 || s.HardState.Vote != 2 {
			t.Fatalf("hard state %+v: the sidecar's is newer", s.HardState)
		}
	}
	l = mustOpen(t, opt)
	want(12, true)
	storagetest.Append(t, l, hs(4, 2, 5), es[12:15]...)
	settledTo := func(m raft.Mark) {
		t.Helper()
		if _, got := l.Mark(); got != m {
			t.Fatalf("mark %+v, want %+v", got, m)
		}
	}
	settledTo(mark)
	l.Close()
	l = mustOpen(t, opt)
	want(15, true)
	// Recovery continues if a leader truncates the log, because the entries are still missing.
	storagetest.Write(t, l, storage.Batch{HardState: hs(4, 2, 5), TruncateAfter: 13})
	settledTo(mark)
	l.Close()
	l = mustOpen(t, opt)
	want(13, true)
	storagetest.Append(t, l, hs(4, 2, 5), es[13:]...)
	settled(t, l)
	settledTo(mark)
	l.Close()
	l = mustOpen(t, opt)
	want(20, false)
	if got := len(w.recovering); got < 5 || !w.recovering[got-3] || w.recovering[got-2] || w.recovering[got-1] {
		t.Errorf("the observer saw %v", w.recovering)
	}
}

// An entry from a higher term completes recovery, because the cluster has moved on without the lost
// entries.
func TestLogSuffixLossSupersededByHigherTerm(t *testing.T) {
	t.Parallel()
	opt := made(t, storagetest.Entries(1, 20, 3, 40))
	lose(t, opt.Dir, entryKey(15))
	l := mustOpen(t, opt)
	if s := l.State(); s.Last != 14 || s.Recovering == nil || s.Recovering.Last != 20 {
		t.Fatalf("state %+v", s)
	}
	storagetest.Append(t, l, hs(5, 0, 0), storagetest.Entries(15, 16, 5, 9)...)
	l.Close()
	if s := mustOpen(t, opt).State(); s.Recovering != nil || s.Last != 16 {
		t.Fatalf("state %+v", s)
	}
}
