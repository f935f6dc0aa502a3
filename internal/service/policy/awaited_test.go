package policy

import (
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
)

func TestAwaitedSessionsExpire(t *testing.T) {
	t.Parallel()
	for added := time.Duration(0); added < 3*awaitedFor; added += awaitedFor / 4 {
		var a Awaited
		a.Add(0, 1)
		a.Add(added, 2)
		if a.Has(added, 3) {
			t.Errorf("Has(%v) of a session that was never added = true, want false", added)
		}
		if !a.Has(added+awaitedFor-1, 2) {
			t.Errorf("a session added at %v is missing just before %v have passed", added, awaitedFor)
		}
		if a.Has(added+2*awaitedFor, 2) {
			t.Errorf("a session added at %v is still present after %v", added, 2*awaitedFor)
		}
	}
}

func TestAwaitsAfterReply(t *testing.T) {
	t.Parallel()
	take := func(state machine.LockState) machine.Reply {
		return machine.Reply{Take: &machine.TakeReply{}, Lock: &machine.LockReply{State: state}, Session: &machine.SessionReply{ID: 7}}
	}
	lock := func(state machine.LockState) machine.Reply {
		return machine.Reply{Lock: &machine.LockReply{State: state}}
	}
	open := func(deadline int64) machine.Reply {
		return machine.Reply{Session: &machine.SessionReply{ID: 7, TTL: 10, Now: 100, Deadline: deadline}}
	}
	for _, tc := range []struct {
		name  string
		kind  machine.Kind
		reply machine.Reply
		want  uint64
	}{
		{"queued take", machine.KindLockTake, take(machine.StateQueued), 7},
		{"granted take", machine.KindLockTake, take(machine.StateGranted), 0},
		{"queued acquire", machine.KindLockAcquire, lock(machine.StateQueued), 0},
		{"late cancel", machine.KindLockCancel, lock(machine.StateAlreadyGranted), 7},
		{"cancel", machine.KindLockCancel, lock(machine.StateCancelled), 0},
		{"rejected cancel", machine.KindLockCancel, machine.Reply{Code: machine.CodeDenied}, 0},
		{"open", machine.KindSessionOpen, open(110), 0},
		{"retried open", machine.KindSessionOpen, open(105), 7},
	} {
		if got := AwaitsAfterReply(&machine.Command{Kind: tc.kind, Session: 7}, &tc.reply); got != tc.want {
			t.Errorf("AwaitsAfterReply(%s) = %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestUrgentKeepalivesShareEntriesWhileCommitsAreSlow(t *testing.T) {
	t.Parallel()
	var j Batcher[one]
	put := func(id int, urgent bool) {
		j.Put(one{id, 1, 1}, true)
		if urgent {
			j.Expedite()
		}
	}
	next := func(when string, want ...int) {
		t.Helper()
		if got, _ := j.Next(0, bounds); !slices.Equal(ids(got), want) {
			t.Fatalf("%s: the next entry has %v, want %v", when, ids(got), want)
		}
	}
	put(1, false)
	next("first keepalive", 1)
	put(2, false)
	next("within the window")
	put(3, true)
	next("urgent keepalive", 2, 3)
	put(4, true)
	put(5, true)
	next("two entries in flight")
	j.Finished()
	if !j.HasQueued() {
		t.Error("HasQueued with urgent keepalives = false, want true")
	}
	next("one entry in flight", 4, 5)
	j.Finished()
	j.Finished()
	put(6, false)
	next("periodic keepalive after the urgent ones")
}
