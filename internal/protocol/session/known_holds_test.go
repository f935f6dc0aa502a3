package session

import (
	"testing"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/fenceset"
)

func TestKnownHoldsFollowsHoldsAndRequests(t *testing.T) {
	t.Parallel()
	s := New(1, 0, 0)
	expect := func(when string, fences ...uint64) {
		t.Helper()
		var want fenceset.Digest
		for _, f := range fences {
			want.Add(f)
		}
		if got := s.KnownHolds(); got != want {
			t.Errorf("KnownHolds %s returned %x, want %x, the digest of %v", when, got, want, fences)
		}
	}
	outer, inner, other := &Hold{Grant: Grant{Fence: 5}}, &Hold{Grant: Grant{Fence: 5}}, &Hold{Grant: Grant{Fence: 6}}
	for _, h := range []*Hold{outer, inner, other} {
		s.AddHold(h, 1, &Lease{}, at(0))
	}
	expect("after three acquisitions", 5, 6)
	s.Leave(inner)
	expect("after a reentrant release", 5, 6)
	s.Drop(6, ErrLost)
	s.Drop(6, ErrLost)
	s.Leave(other)
	expect("after a loss", 5)

	pending := &Ticket{Request: &Request{Names: []string{"a", "b"}}, Seq: 9}
	s.Track(pending)
	expect("with a pending request")
	s.Abandon(pending, at(0))
	expect("with an abandoned request")
	s.Reconcile(&coorddv1.SessionReply{Index: 2, Holds: []*coorddv1.Hold{{Fence: 5}}}, at(1), at(2))
	expect("after the abandoned request has ended", 5)
	s.Leave(outer)
	expect("after the last release")
}

func TestUnchangedResponseKeepsHoldsAndExtendsMaxHold(t *testing.T) {
	t.Parallel()
	const until, now = time.Hour, 30 * time.Minute
	left := func(rep *coorddv1.SessionReply) time.Duration {
		s := New(1, 0, 0.01)
		h := &Hold{Grant: Grant{Fence: 5, Until: int64(until)}}
		s.AddHold(h, 1, &Lease{}, at(0))
		rep.Index = 2
		rep.Now = int64(now)
		n := s.Reconcile(rep, at(now), at(now))
		if len(n.Bounded) != 1 || len(n.Lost)+len(n.Verify) != 0 {
			t.Errorf("Reconcile(%v) returned %+v, want only one extended hold", rep, n)
		}
		d, _ := MaxHoldLeft(h.Term, at(now))
		return d
	}
	want := left(&coorddv1.SessionReply{Holds: []*coorddv1.Hold{{Fence: 5, Until: int64(until)}}})
	if got := left(&coorddv1.SessionReply{Incomplete: true, Unchanged: new(true)}); got != want {
		t.Errorf("a response without lists left %v of the max-hold, want %v as with lists", got, want)
	}
}
