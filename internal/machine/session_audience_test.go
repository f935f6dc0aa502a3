package machine

import (
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/fenceset"
)

// knowing is an audience that knows the holds with this digest.
type knowing fenceset.Digest

func (k knowing) NeedsList(_ uint64, holds fenceset.Digest) bool {
	return !fenceset.Digest(k).Matches(holds)
}

// renewKnowing applies a keepalive from a client that knows the given fencing tokens.
func (p *peer) renewKnowing(fences ...uint64) *SessionReply {
	r := p.r
	r.t.Helper()
	var known fenceset.Digest
	for _, f := range fences {
		known.Add(f)
	}
	data, err := EncodeCommands([]Command{p.keepaliveCommand()})
	if err != nil {
		r.t.Fatalf("failed to encode a keepalive: %v", err)
	}
	r.index++
	r.last = r.m.Apply(Entry{Index: r.index, Term: r.term, Time: int64(r.now), Command: true, Data: data, Audience: knowing(known)})
	r.verify()
	return r.want(r.last.Replies[0], OK).Session
}

func TestKeepaliveListsWhateverTheClientMayNotKnow(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	p := r.open("a", time.Hour)
	other := r.open("b", time.Hour)
	expect := func(when string, holds, waits int, known ...uint64) {
		t.Helper()
		r.pass(time.Second)
		got := p.renewKnowing(known...)
		if got.Unlisted != (holds+waits == 0) || len(got.Holds) != holds || len(got.Waits) != waits {
			t.Errorf("keepalive %s returned %+v, want %d holds and %d waits", when, got, holds, waits)
		}
		if want := int64(r.now + time.Hour); got.Deadline != want {
			t.Errorf("keepalive %s returned the deadline %d, want %d", when, got.Deadline, want)
		}
	}
	x := p.lock("x")
	y := p.lock("y")
	expect("with the same holds", 0, 0, x, y)
	expect("with an unknown hold", 2, 0, x)

	p.r.want(r.apply(p.withSeq(p.guestSeq(), releaseCommand("y", y))), OK)
	expect("after a guest's release", 1, 1, x, y)
	expect("after the client has dropped the hold", 0, 0, x)

	z := other.lock("z")
	p.queue("z", noLimit)
	expect("while the session waits", 1, 2, x)
	other.release("z", z)
	z = r.wantHolder("z", p)
	expect("with an unseen event", 2, 1, x, z)
	p.events = 1
	expect("after the event", 0, 0, x, z)
}
