package client

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// silent returns a session without a connection, with a 10-second lease on a manual clock.
func silent(t *testing.T) (*Session, *handClock) {
	t.Helper()
	h := &handClock{Clock: clock.System()}
	cfg := config{clock: h, log: hclog.NewNullLogger(), timeout: time.Minute}
	s := newClient(cfg).newSession(cfg, 1, nil, 0, 10*time.Second, 1)
	s.c.conn = new(conn) // only records event indexes
	if !s.lease.renew(h.now, 0, int64(10*time.Second)) {
		t.Fatal("a new lease has already expired")
	}
	s.flights = maxFlights // prevents sending
	s.expiry = h.AfterFunc(time.Hour, func() {})
	t.Cleanup(func() { s.expiry.Stop() })
	return s, h
}

// sent adds a ticket to a session as if its request had been sent.
func (s *Session) sent(seq uint64, w *acquireSpec, ctx context.Context) *ticket {
	t := newTicket(s, w, ctx)
	t.Seq = seq
	s.mu.Lock()
	defer s.mu.Unlock()
	s.core.Track(&t.Ticket)
	return t
}

func (s *Session) notifyEvent(t *testing.T, e *coorddv1.Event) {
	t.Helper()
	s.mu.Lock()
	e.EventSeq = s.core.EventsSeen + 1
	s.mu.Unlock()
	data, err := proto.Marshal(e)
	if err != nil {
		t.Fatal(err)
	}
	s.receive(&nats.Msg{Data: data})
}

// granted delivers a GRANTED response to a ticket.
func (s *Session) granted(k *ticket, fence, index uint64) {
	data, _ := proto.Marshal(&coorddv1.LockAcquireReply{State: coorddv1.LockAcquireReply_GRANTED, Fence: fence, Index: index}) // cannot fail
	k.handleResponse(&call{reply: data})
}

func settled(k *ticket) bool {
	select {
	case <-k.settled:
		return true
	default:
		return false
	}
}

// The grants of a LockAll may arrive one by one, duplicated, and mixed with unrelated grants.
func TestLockSetIsHeldAfterAllGrants(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, _ := silent(t)
		k := s.sent(3, &acquireSpec{noun: "locks", Request: session.Request{Names: []string{"a", "b", "c"}}}, t.Context())
		for _, e := range []*coorddv1.Event{{Name: "b", Fence: 11}, {Name: "b", Fence: 11}, {Name: "z", Fence: 99}, {Name: "a", Fence: 10}} {
			e.Kind, e.Ticket = coorddv1.Event_GRANTED, 3
			s.notifyEvent(t, e)
			if settled(k) {
				t.Fatalf("the set was granted with two of three locks: %v", k.Grants)
			}
		}
		s.notifyEvent(t, &coorddv1.Event{Kind: coorddv1.Event_GRANTED, Ticket: 3, Name: "c", Fence: 12})
		if !settled(k) || k.set == nil {
			t.Fatal("the set is not held after all three grants")
		}
		x := k.set
		if !slices.Equal(x.Names(), []string{"a", "b", "c"}) || x.Fence("a") != 10 || x.Fence("b") != 11 || x.Fence("c") != 12 || x.Fence("z") != 0 || x.Valid() != nil || x.Remaining() <= 0 {
			t.Errorf("names %v, fences %d %d %d, %v", x.Names(), x.Fence("a"), x.Fence("b"), x.Fence("c"), x.Valid())
		}
		if got := (&session.Ticket{Outer: outerHolds(x.Context())}).Holding(); !slices.Equal(got, []uint64{10, 11, 12}) {
			t.Errorf("the lock's context declares holds %v", got)
		}
		s.notifyEvent(t, &coorddv1.Event{Kind: coorddv1.Event_LOST, Ticket: 3, Name: "b", Fence: 11, Reason: "forced: maintenance"})
		select {
		case <-x.Context().Done():
		default:
			t.Error("the set's context is not done after one lock was lost")
		}
		if x.Valid() != ErrForced || context.Cause(x.Context()) != ErrForced || x.Context().Err() == nil || x.Remaining() != 0 {
			t.Errorf("after losing one lock: Valid is %v, context cause is %v", x.Valid(), context.Cause(x.Context()))
		}
		if len(s.core.Holds()) != 2 {
			t.Errorf("got %d remaining holds, want 2", len(s.core.Holds()))
		}
	})
}

// If one lock of a set is lost before the other grants arrive, LockAll fails, and the client
// releases the rest when a renewal response lists them.
func TestLockSetPartlyLostIsReleased(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, h := silent(t)
		k := s.sent(3, &acquireSpec{noun: "locks", Request: session.Request{Names: []string{"a", "b"}}}, t.Context())
		s.notifyEvent(t, &coorddv1.Event{Kind: coorddv1.Event_GRANTED, Ticket: 3, Name: "a", Fence: 10})
		s.notifyEvent(t, &coorddv1.Event{Kind: coorddv1.Event_LOST, Ticket: 3, Name: "a", Fence: 10, Reason: "max_hold"})
		if !settled(k) || !errors.Is(k.Err, ErrLockLost) || k.set != nil {
			t.Fatalf("unexpected error %v", k.Err)
		}
		returned := false
		k.confirmed = func() { returned = true }
		h.pass(time.Second)
		now := &coorddv1.SessionReply{Index: 20, Now: int64(time.Second), Deadline: int64(11 * time.Second),
			Holds: []*coorddv1.Hold{{Name: "b", Fence: 11, Ticket: 3, Mode: coorddv1.Mode_EXCLUSIVE}}}
		s.applyRenewal(h.now, now)
		if len(s.queue) != 1 || s.queue[0].verb != verb.LockRelease || s.queue[0].name != "b" {
			t.Fatalf("b is not being released: %v", s.queue)
		}
		now.Holds = nil
		s.applyRenewal(h.now, now)
		if !returned {
			t.Error("the released ticket was not confirmed")
		}
	})
}

// Valid, Remaining and the context enforce MaxHold on the client's clock.
func TestLockMaxHoldUsesClientClock(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, h := silent(t)
		h.pass(time.Second)
		k := s.sent(3, &acquireSpec{noun: "lock", Request: session.Request{Name: "x"}}, t.Context())
		s.notifyEvent(t, &coorddv1.Event{Kind: coorddv1.Event_GRANTED, Ticket: 3, Name: "x", Fence: 10, Until: int64(5 * time.Second)})
		l := k.lock
		// The last sample of cluster time is from the session's opening, one second ago.
		if got, want := l.Remaining(), 4*time.Second-50*time.Millisecond; got != want {
			t.Errorf("remaining %v, want %v", got, want)
		}
		h.pass(3 * time.Second)
		// A newer sample of cluster time.
		s.applyRenewal(h.now, &coorddv1.SessionReply{Index: 20, Now: int64(3900 * time.Millisecond), Deadline: int64(14 * time.Second),
			Holds: []*coorddv1.Hold{{Name: "x", Fence: 10, Ticket: 3, Until: int64(5 * time.Second)}}})
		if got, want := l.Remaining(), 1100*time.Millisecond-50*time.Millisecond; got != want {
			t.Errorf("remaining %v after a renewal, want %v", got, want)
		}
		h.pass(1050 * time.Millisecond)
		if l.Context().Err() == nil || context.Cause(l.Context()) != ErrLockLost || l.Valid() != ErrLockLost || l.Remaining() != 0 {
			t.Errorf("past its end: %v, %v", l.Valid(), context.Cause(l.Context()))
		}
		if s.Err() != nil {
			t.Errorf("the session ended with it: %v", s.Err())
		}
		s.applyRenewal(h.now, &coorddv1.SessionReply{Index: 21, Now: int64(4 * time.Second), Deadline: int64(15 * time.Second),
			Holds: []*coorddv1.Hold{{Name: "x", Fence: 10, Ticket: 3, Until: int64(9 * time.Second)}}})
		if l.Valid() == nil {
			t.Error("the lease was revived")
		}
	})
}

// Each reentrant level is released separately, and a loss ends all levels.
func TestLockReentrantEntriesReleaseIndividually(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s, _ := silent(t)
		enter := func(seq uint64, ctx context.Context, index uint64) *Lock {
			k := s.sent(seq, &acquireSpec{noun: "lock", Request: session.Request{Name: "x", Reentrant: true}}, ctx)
			s.granted(k, 10, index)
			if k.Err != nil {
				t.Fatal(k.Err)
			}
			return k.lock
		}
		first := enter(1, t.Context(), 5)
		second := enter(2, first.Context(), 6)
		third := enter(3, second.Context(), 7)
		if got := (&session.Ticket{Outer: outerHolds(third.Context())}).Holding(); !slices.Equal(got, []uint64{10}) {
			t.Errorf("the lock's context declares holds %v", got)
		}
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		_ = second.Unlock(ended) // does not wait for the response
		if second.Valid() != ErrReleased || first.Valid() != nil || third.Valid() != nil || len(s.queue) != 1 {
			t.Errorf("after one Unlock of three: %v, %v, %v; %d releases", first.Valid(), second.Valid(), third.Valid(), len(s.queue))
		}
		if len(s.Locks()) != 2 {
			t.Errorf("%d locks are still held", len(s.Locks()))
		}
		s.notifyEvent(t, &coorddv1.Event{Kind: coorddv1.Event_LOST, Ticket: 1, Name: "x", Fence: 10, Reason: "forced"})
		if first.Valid() != ErrForced || third.Valid() != ErrForced || second.Valid() != ErrReleased || len(s.Locks()) != 0 {
			t.Errorf("after its loss: %v, %v, %v", first.Valid(), second.Valid(), third.Valid())
		}
		// The response to a reentry that was executed before the loss arrives late.
		k := s.sent(9, &acquireSpec{noun: "lock", Request: session.Request{Name: "x", Reentrant: true}}, t.Context())
		k.Outer = []*session.Hold{&first.hold}
		s.granted(k, 10, 8)
		if !settled(k) || k.lock != nil || k.Err != ErrForced {
			t.Errorf("an entry of a lost hold: %v, %v", k.lock, k.Err)
		}
	})
}
