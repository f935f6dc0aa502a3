package gateway

import (
	"testing"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
)

func TestIdleStreamSkipsOnlyWhatThePollerHasRead(t *testing.T) {
	t.Parallel()
	p := &changePoller{table: new(streamTable)}
	join := func(prefix string, index uint64) *follower {
		f := &follower{p: p, prefix: prefix, due: make(signal, 1), since: p.index}
		p.followers.add(prefix, f)
		f.recordRead("", &update{next: position{index: index}})
		return f
	}
	expect := func(f *follower, from, want uint64, wantCurrent bool) {
		t.Helper()
		if at, current := f.skip("", position{index: from}); at.index != want || current != wantCurrent {
			t.Errorf("skip of %q from %d returned %d, %t, want %d, %t", f.prefix, from, at.index, current, want, wantCurrent)
		}
	}
	idle, matching, earlier, lock := join("a", 10), join("b", 10), join("c", 9), join("b"+endOfName, 10)
	p.advance(&coorddv1.LockChangesReply{Index: 50, Changes: []*coorddv1.Transition{
		{Name: "b1", Index: 20, Ordinal: 1}, {Name: "b2", Index: 30, Ordinal: 1},
	}})
	if len(idle.due) != 0 || len(lock.due) != 0 || len(matching.due) != 1 {
		t.Errorf("advance signaled %d, %d and %d times, want only the last stream", len(idle.due), len(lock.due), len(matching.due))
	}
	expect(idle, 10, 50, true)
	expect(matching, 10, 19, false)
	expect(earlier, 9, 9, false)
	expect(lock, 10, 50, false) // a few streams of single locks poll for themselves

	p.advance(&coorddv1.LockChangesReply{Index: 60})
	p.reset(&position{index: 90}) // the history has a gap
	expect(idle, 50, 60, false)
	expect(matching, 19, 19, false)
}
