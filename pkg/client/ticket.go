package client

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// acquireSpec describes a request that may have to wait in a queue.
type acquireSpec struct {
	session.Request
	noun    string // kind of primitive, for messages
	verb    *verb.Spec
	mode    Mode                                 // empty means Exclusive
	request func(holding []uint64) proto.Message // holding lists the caller's fences
	options *lockOptions                         // read by request; may be nil
	// arrival is set for a barrier arrival, which would count twice if executed again.
	arrival bool
	waiter  // zero for a call that does not wait
}

// tryOnce reports whether the call does not wait.
func (spec *acquireSpec) tryOnce() bool { return spec.options != nil && spec.options.tryOnce() }

// String returns the kind and name of the primitive, for messages.
func (spec *acquireSpec) String() string {
	if spec.Names != nil {
		return fmt.Sprintf("%s %q", spec.noun, spec.Names)
	}
	return fmt.Sprintf("%s %q", spec.noun, spec.Name)
}

// ticket tracks a request that may have to queue, until it is granted or fails. All fields except
// the channels are guarded by the session's mutex.
type ticket struct {
	session.Ticket
	spec     *acquireSpec
	s        *Session
	ctx      context.Context // the caller's context, whose values the lock's context inherits
	raw      []byte          // encoded request, for resending
	notified session.State   // last state signaled on the channels
	queued   chan struct{}   // closed when the ticket is queued; nil until enqueued is called
	// Receives the error if a renewal is permanently rejected; created together with queued.
	rejected  chan error
	settled   chan struct{} // closed when the ticket is granted or fails
	confirmed func()        // optional; called once an abandoned ticket's grants are released

	lock *Lock
	set  *LockSet
}

func newTicket(s *Session, spec *acquireSpec, ctx context.Context) *ticket {
	t := &ticket{spec: spec, s: s, ctx: ctx, settled: make(chan struct{})}
	t.Request = &spec.Request
	t.Outer = outerHolds(ctx)
	t.Owner = t
	return t
}

// enqueued returns a channel that is closed when the ticket is queued.
func (t *ticket) enqueued() <-chan struct{} {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.queued = make(chan struct{})
	t.rejected = make(chan error, 1)
	if t.notified == session.Queued {
		close(t.queued)
	}
	return t.queued
}

// reentersAfterHandOver reports whether the ticket's grant is a level of a hold that is being handed
// over.
func (t *ticket) reentersAfterHandOver() bool {
	return t.Reentrant && slices.ContainsFunc(t.Outer, func(h *session.Hold) bool {
		return h.Fence == t.Grants[0].Fence && h.Owner.(*Lock).handedOver
	})
}

// syncStateLocked reacts to a change of the ticket's state: it creates any granted locks and wakes
// the caller.
func (t *ticket) syncStateLocked() {
	if t.State == t.notified {
		return
	}
	t.notified = t.State
	if t.State == session.Queued {
		if t.queued != nil {
			close(t.queued)
		}
		return
	}
	switch {
	case t.State == session.Ended || t.Withdrawn || t.NoHold:
	case t.reentersAfterHandOver():
		t.State = session.Ended
		t.notified = t.State
		t.Err = ErrReleased
		// The hold still has this level if the cluster rejects the handover.
		go t.s.release(t.Name, t.Grants[0].Fence, true, func(error) {})
	case t.Names == nil:
		t.lock = newLock(t.s, t.Grants[0], t.ctx, t.Outer)
		t.lock.hold.Reentrant = t.Reentrant
		if t.spec.mode != "" {
			t.lock.mode = t.spec.mode
		}
		t.s.holdLocked(t.lock, t.Index)
	default:
		t.set = newLockSet(t)
		for _, l := range t.set.locks {
			t.s.holdLocked(l, t.Index)
		}
	}
	close(t.settled)
}
