package session

import (
	"errors"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
)

// Reasons for releasing or losing a lock.
var (
	// ErrLost means that the session no longer holds the lock.
	ErrLost = errors.New("lock was lost")
	// ErrForced means that an operator force-released the lock.
	ErrForced = errors.New("lock was force-released by an operator")
	// ErrReleased means that the holder released the lock.
	ErrReleased = errors.New("lock was released")
)

// Hold is one acquisition of a lock by the session. A reentrant lock can have several, all with the
// same fencing token.
type Hold struct {
	Grant
	Reentrant bool        // other Holds may share the fencing token
	Term      *lease.Term // max-hold expiry on the client's clock; nil if unlimited
	Ended     error       // why the lock was released or lost; nil while held
	Owner     any         // opaque caller data

	next    *Hold         // next acquisition with the same fencing token
	index   uint64        // log index of a reply that listed the lock; 0 if known only from an event
	learned time.Duration // monotonic time at which the client learned of the grant
}

// MaxHoldLeft returns the time left until a lock's max-hold expires. bounded is false if the lock
// has no max-hold.
func MaxHoldLeft(own *lease.Term, at lease.Instant) (left time.Duration, bounded bool) {
	if own == nil {
		return 0, false
	}
	left, _ = own.Left(at)
	return left, true
}

// AddHold adds a held lock to the session. An existing hold with the same fencing token makes this
// a reentrant acquisition. index is the log index of the reply that reported the grant, or 0. l
// maps cluster time to the client's clock.
func (s *Core) AddHold(h *Hold, index uint64, l *Lease, at lease.Instant) {
	h.index = index
	h.learned = at.Mono
	h.next = s.holds[h.Fence]
	s.holds[h.Fence] = h
	if h.next != nil {
		h.Reentrant = true
		h.next.Reentrant = true
	} else {
		s.fences.Add(h.Fence)
	}
	if h.Until != 0 {
		if s.limited == nil {
			s.limited = make(map[uint64]struct{})
		}
		s.limited[h.Fence] = struct{}{}
		s.bound(h, l.Sent, l.Now, at)
	}
}

// bound converts h.Until to the client's clock, using a request that was sent no later than cluster
// time now, and reports whether the expiry changed. The drift allowance shrinks with each renewal, so
// the expiry usually moves later. A newer request also counts if it moves the expiry earlier, because
// a short hypervisor pause looks like a slow response. A lock that has expired is never extended.
func (s *Core) bound(h *Hold, sent lease.Instant, now int64, at lease.Instant) bool {
	next := lease.NewTerm(sent, at, now, h.Until, s.Drift)
	if left, bounded := MaxHoldLeft(h.Term, at); bounded && (left == 0 || sent.Mono <= h.Term.Sent.Mono && !next.Outlasts(*h.Term)) {
		return false
	}
	h.Term = &next
	return true
}

// boundAll applies bound to each hold that has a max-hold, and returns those whose expiry changed.
func (s *Core) boundAll(sent lease.Instant, now int64, at lease.Instant) (changed []*Hold) {
	for fence := range s.limited {
		for h := s.holds[fence]; h != nil; h = h.next {
			if h.Until != 0 && s.bound(h, sent, now, at) {
				changed = append(changed, h)
			}
		}
	}
	slices.SortFunc(changed, byFence)
	return changed
}

// forget removes all acquisitions with a fencing token, if there are any.
func (s *Core) forget(fence uint64) {
	if s.holds[fence] == nil {
		return
	}
	delete(s.holds, fence)
	delete(s.limited, fence)
	s.fences.Remove(fence)
}

// Leave releases one acquisition of a lock in the client's local state.
func (s *Core) Leave(h *Hold) {
	if h.Ended == nil {
		h.Ended = ErrReleased
	}
	first := s.holds[h.Fence]
	switch {
	case first == h && h.next == nil:
		s.forget(h.Fence)
	case first == h:
		s.holds[h.Fence] = h.next
	default:
		for ; first != nil; first = first.next {
			if first.next == h {
				first.next = h.next
			}
		}
	}
}

// HasOtherLevel reports whether the session has another acquisition with the fencing token of h.
func (s *Core) HasOtherLevel(h *Hold) bool {
	first := s.holds[h.Fence]
	return first != nil && (first != h || first.next != nil)
}

// Drop ends a lost hold and returns all of its acquisitions.
func (s *Core) Drop(fence uint64, cause error) (lost []*Hold) {
	for h := s.holds[fence]; h != nil; h = h.next {
		if h.Ended == nil {
			h.Ended = cause
		}
		lost = append(lost, h)
	}
	s.forget(fence)
	return lost
}

// Holds returns the session's held locks, ordered by fencing token.
func (s *Core) Holds() (all []*Hold) {
	for _, h := range s.holds {
		for ; h != nil; h = h.next {
			all = append(all, h)
		}
	}
	slices.SortFunc(all, byFence)
	return all
}
