package client

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/coordd/coordd/internal/session"
	"github.com/coordd/coordd/internal/verb"
)

// want is what a call asks the service for that may have to be waited for.
type want struct {
	session.Want
	noun    string // what the name is, in messages
	verb    *verb.Spec
	mode    Mode                                 // empty: Exclusive
	request func(holding []uint64) proto.Message // fences that the caller holds
	options *lockOptions                         // that request reads; nil: the call has none
	arrival bool                                 // at a barrier: a second execution would count twice
	waiter                                       // zero for a call that does not wait
}

// tryOnce reports whether the call does not wait.
func (w *want) tryOnce() bool { return w.options != nil && w.options.tryOnce() }

// String names what is wanted, for messages.
func (w *want) String() string {
	if w.Names != nil {
		return fmt.Sprintf("%s %q", w.noun, w.Names)
	}
	return fmt.Sprintf("%s %q", w.noun, w.Name)
}

// ticket is one wait from its sending to its grant or end. All fields but the channels are guarded by the
// session's mutex.
type ticket struct {
	session.Ticket
	want      *want
	s         *Session
	ctx       context.Context // of the caller: its values go into the lock's
	raw       []byte          // the request, to ask again
	notified  session.State   // what the channels say
	queued    chan struct{}   // closed when it stands in the queue; nil: nobody has asked for that
	rejected  chan error      // receives a final rejection of a renewal; made with queued
	settled   chan struct{}   // closed when it is granted or ended
	confirmed func()          // called when a stray has given everything back; nil: nothing

	lock *Lock
	set  *LockSet
}

func newTicket(s *Session, w *want, ctx context.Context) *ticket {
	t := &ticket{want: w, s: s, ctx: ctx, settled: make(chan struct{})}
	t.Want, t.Outer, t.Owner = &w.Want, heldUnder(ctx), t
	return t
}

// enqueued returns a channel that is closed when the ticket stands in the queue.
func (t *ticket) enqueued() <-chan struct{} {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	t.queued, t.rejected = make(chan struct{}), make(chan error, 1)
	if t.notified == session.Queued {
		close(t.queued)
	}
	return t.queued
}

// followLocked makes the locks that a ticket got, and wakes who waits for what has become of it.
func (t *ticket) followLocked() {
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
	case t.State == session.Ended || t.Withdrawn || t.Passage:
	case t.Names == nil:
		t.lock = newLock(t.s, t.Got[0], t.ctx, t.Outer)
		t.lock.hold.Reentrant = t.Reentrant
		if t.want.mode != "" {
			t.lock.mode = t.want.mode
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
