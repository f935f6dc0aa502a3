package session

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/pkg/client/lease"
)

func at(d time.Duration) lease.Instant { return lease.Instant{Mono: d, Wall: d} }

// sent returns the state of a client that has sent one ticket, with sequence number 3.
func sent(w Request) (*Core, *Ticket) {
	s := New(4, 0, 0)
	t := &Ticket{Request: &w, Seq: 3}
	s.Track(t)
	return &s, t
}

func TestRequestWindow(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		first := rapid.Uint64Range(1, 5000).Draw(t, "first")
		w := New(first, 0, 0).Seqs
		out := map[uint64]bool{}
		next := first
		t.Repeat(map[string]func(*rapid.T){
			"begin": func(t *rapid.T) {
				for range rapid.IntRange(1, 400).Draw(t, "n") {
					if !w.Open() {
						break
					}
					if seq := w.Begin(); seq != next {
						t.Fatalf("seq %d, want %d", seq, next)
					}
					out[next] = true
					next++
				}
			},
			"end": func(t *rapid.T) {
				for seq := range out {
					if rapid.Bool().Draw(t, "this") {
						w.End(seq)
						w.End(seq)
						delete(out, seq)
					}
				}
			},
			"": func(t *rapid.T) {
				low := next
				for seq := range out {
					low = min(low, seq)
				}
				if w.Floor() != low {
					t.Fatalf("floor %d, want %d", w.Floor(), low)
				}
				if w.Open() != (next < low+WindowSize) {
					t.Fatalf("open %v with %d to %d", w.Open(), low, next)
				}
			},
		})
	})
}

// A ticket's state only advances, regardless of the order and duplication of updates. The first
// final state wins.
func TestTicketStateIsMonotonic(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		s, k := sent(Request{Name: "x"})
		want := Requested
		for _, what := range rapid.SliceOfN(rapid.SampledFrom([]string{"queued", "granted", "event", "listed", "cancelled", "timed out"}), 1, 12).Draw(t, "news") {
			next := Granted
			switch what {
			case "queued":
				next = Queued
				s.Acquired(k, &coorddv1.LockAcquireReply{State: coorddv1.LockAcquireReply_QUEUED}, at(0))
			case "granted":
				s.Acquired(k, &coorddv1.LockAcquireReply{State: coorddv1.LockAcquireReply_GRANTED, Fence: 41}, at(0))
			case "event":
				s.Event(&coorddv1.Event{Kind: coorddv1.Event_GRANTED, Ticket: 3, Name: "x", Fence: 41}, at(0))
			case "listed":
				s.Reconcile(&coorddv1.SessionReply{Holds: []*coorddv1.Hold{{Name: "x", Fence: 41, Ticket: 3}}}, at(0), at(0))
			case "cancelled":
				next = Ended
				s.Cancelled(k, &coorddv1.LockCancelReply{State: coorddv1.LockCancelReply_CANCELLED}, at(0))
			case "timed out":
				next = Ended
				s.Event(&coorddv1.Event{Kind: coorddv1.Event_TIMED_OUT, Ticket: 3, Name: "x"}, at(0))
			}
			if want < Granted {
				want = max(want, next)
			}
			if k.State != want || (k.Err != nil) != (want == Ended) || len(s.Tickets()) != 0 != (want < Granted) {
				t.Fatalf("after %q: got state %d with error %v, want %d; %d tickets are pending", what, k.State, k.Err, want, len(s.Tickets()))
			}
		}
	})
}

// A canceled wait may have been granted, and the grant event may be lost. The session must then
// stop waiting.
func TestGrantReleasedIsNotAwaited(t *testing.T) {
	t.Parallel()
	s, k := sent(Request{Name: "x"})
	s.Acquired(k, &coorddv1.LockAcquireReply{State: coorddv1.LockAcquireReply_QUEUED}, at(0))
	k.Withdrawn = true
	got, known := s.Cancelled(k, &coorddv1.LockCancelReply{State: coorddv1.LockCancelReply_ALREADY_GRANTED, Fence: 41}, at(0))
	if !known || got == nil || *got != (Grant{Name: "x", Fence: 41}) {
		t.Errorf("to be released: %v, %v", got, known)
	}
	if every := s.Interval(time.Minute); every != 20*time.Second {
		t.Errorf("got renewal interval %v", every)
	}
}

// The service forgets a reentrant acquire once its reply is acknowledged, and then responds to a
// cancellation with CANCELLED.
func TestLockCancelledReentryIsReleased(t *testing.T) {
	t.Parallel()
	s, k := sent(Request{Name: "x", Reentrant: true})
	k.Outer, k.Withdrawn = []*Hold{{Grant: Grant{Name: "x", Fence: 41}}}, true
	s.Acquired(k, &coorddv1.LockAcquireReply{State: coorddv1.LockAcquireReply_GRANTED, Fence: 41}, at(0))
	got, known := s.Cancelled(k, &coorddv1.LockCancelReply{State: coorddv1.LockCancelReply_CANCELLED}, at(0))
	if !known || got == nil || *got != (Grant{Name: "x", Fence: 41}) {
		t.Errorf("to be released: %v, %v", got, known)
	}
}

// One lock of a multi-lock ticket can be lost before the client learns of the grant, with both
// events dropped. A reply then lists only the other locks. The wait must fail, and those locks must
// be released.
func TestLockSetPartlyLostIsNotAwaited(t *testing.T) {
	t.Parallel()
	held := []*coorddv1.Hold{{Name: "b", Fence: 11, Ticket: 3}}
	for what, tell := range map[string]func(*Core, *Ticket) bool{
		"reply to the request": func(s *Core, k *Ticket) bool {
			return s.Acquired(k, &coorddv1.LockAcquireReply{State: coorddv1.LockAcquireReply_GRANTED, Fences: []*coorddv1.NamedFence{{Name: "b", Fence: 11}}}, at(0))
		},
		"a renewal": func(s *Core, _ *Ticket) bool {
			return s.Reconcile(&coorddv1.SessionReply{Holds: held}, at(0), at(0)).RenewNow
		},
	} {
		s, k := sent(Request{Names: []string{"a", "b"}})
		if soon := tell(s, k); !soon || k.State != Ended || k.Err != ErrLost {
			t.Errorf("%s: state %d, error %v; renewed soon: %v", what, k.State, k.Err, soon)
		}
		if n := s.Reconcile(&coorddv1.SessionReply{Holds: held}, at(1), at(1)); len(n.Release) != 1 || n.Release[0].Fence != 11 || n.Returned != nil {
			t.Errorf("%s: %+v", what, n)
		}
		if n := s.Reconcile(&coorddv1.SessionReply{}, at(2), at(2)); len(n.Returned) != 1 || n.Returned[0] != k {
			t.Errorf("%s: %+v", what, n)
		}
	}
}

// A hold that a reply does not list is lost only if the reply is newer than the grant.
func TestHoldSurvivesStaleResponse(t *testing.T) {
	t.Parallel()
	for what, c := range map[string]struct {
		index, rep uint64 // log indexes of the reply with the hold and the reply without it
		sent       time.Duration
		partly     bool
		lost       int
	}{
		"sent before the grant event arrived":      {0, 20, 0, false, 0},
		"sent after the grant event arrived":       {0, 20, 2, false, 1},
		"from before the grant":                    {21, 20, 0, false, 0},
		"sent before the grant, executed after it": {19, 20, 0, false, 1},
		"it lists a part":                          {19, 20, 2, true, 0},
	} {
		s, waits := sent(Request{Name: "y"})
		s.Acquired(waits, &coorddv1.LockAcquireReply{State: coorddv1.LockAcquireReply_QUEUED, Index: c.index}, at(1))
		s.AddHold(&Hold{Grant: Grant{Name: "x", Fence: 41}}, c.index, &Lease{}, at(1))
		n := s.Reconcile(&coorddv1.SessionReply{Index: c.rep, Incomplete: c.partly}, at(c.sent), at(3))
		if len(n.Lost) != c.lost || len(n.Resend) != c.lost || n.Verify != nil {
			t.Errorf("%s: %+v", what, n)
		}
	}
}

// Events of an older generation are ignored, and an event of a newer generation ends the session. A
// gap in the event sequence triggers an immediate renewal.
func TestEventsAreFilteredByGenerationAndOrdered(t *testing.T) {
	t.Parallel()
	s := New(1, 1, 0)
	for i, c := range []struct {
		generation, seq, seen uint64
		kind                  coorddv1.Event_Kind
		over, soon            bool
	}{
		{0, 1, 0, coorddv1.Event_SESSION_EXPIRED, false, false},
		{1, 1, 1, coorddv1.Event_HANDOVER_ASKED, false, false},
		{1, 3, 1, coorddv1.Event_HANDOVER_ASKED, false, true},
		{1, 2, 2, coorddv1.Event_SESSION_EXPIRED, true, false},
		{2, 4, 2, coorddv1.Event_HANDOVER_ASKED, true, false},
	} {
		n := s.Event(&coorddv1.Event{Generation: c.generation, EventSeq: c.seq, Kind: c.kind}, at(0))
		if over := n.EndReason != ""; over != c.over || n.RenewNow != c.soon || !c.over && s.EventsSeen != c.seen {
			t.Errorf("event %d: got %+v, EventsSeen = %d", i, n, s.EventsSeen)
		}
	}
}
