package client

import (
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/session"
)

// obtain asks for what is wanted and waits until it is granted, refused, or not waited for any longer. stood says whether
// it had a place in the queue.
func (s *Session) obtain(ctx context.Context, w *want) (_ *ticket, stood bool, err error) {
	if err := ctx.Err(); err != nil {
		return nil, false, fmt.Errorf("%v: %w", w, ended(ctx))
	}
	t := newTicket(s, w, ctx)
	c, err := newCall(w.verb, w.Name, w.request(t.Holding()))
	if err != nil {
		return nil, false, err
	}
	t.raw, c.ticket = c.raw, t
	c.answered = func() { t.take(c) }
	began := s.c.clock.Now()
	s.carry(ctx, c)
	select {
	case <-t.settled: // as a rule
		t, err := t.result()
		return t, false, err
	default:
	}

	timer := s.timeout(began)
	defer timer.Stop()
	answer := timer.C() // nil once the service has answered: waiting in the queue is not bounded by it
	queued := t.standing()
	for {
		select {
		case <-t.settled:
			t, err := t.result()
			return t, stood, err
		case <-queued:
			queued, answer, stood = nil, nil, true
			timer.Stop()
			s.sooner() // renewals are the backup for the grant's event
		case <-answer:
			select { // after a stall the response may be ready as well, and takes precedence
			case <-t.settled:
				continue
			case <-queued:
				continue
			default:
			}
			return nil, stood, fmt.Errorf("%v: %w", w, s.withdraw(t, c, nil))
		case <-ctx.Done():
			err := s.withdraw(t, c, ended(ctx))
			if fence := s.holdOf(w.Name); fence != 0 && !w.Passage {
				return nil, stood, fmt.Errorf("%v: %w; this session holds it itself, with fence %d", w, err, fence)
			}
			return nil, stood, fmt.Errorf("%v: %w", w, err)
		}
	}
}

// result is what came of a ticket that is settled.
func (t *ticket) result() (*ticket, error) {
	err := t.Err
	if err == nil {
		return t, nil
	}
	if err == session.ErrTimedOut {
		err = localError(coorddv1.CodeWaitTimeout, "")
	}
	var locked *LockedError
	var deadlock *DeadlockError
	if errors.As(err, &locked) || errors.As(err, &deadlock) {
		return nil, err // they name the lock
	}
	return nil, fmt.Errorf("%v: %w", t.want, err)
}

// holdOf returns the fence of a lock that the session itself holds under a name; 0: none.
func (s *Session) holdOf(name string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.core.Holds() {
		if h.Name == name {
			return h.Fence
		}
	}
	return 0
}

// take takes the answer to the ticket's request, or to its repetition.
func (t *ticket) take(c *call) {
	if t.takeLocked(c) {
		t.s.soon()
	}
}

func (t *ticket) takeLocked(c *call) (soon bool) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	defer t.followLocked()
	if c.err != nil {
		err := c.err
		if sessionGone(err) && t.s.err != nil {
			err = t.s.err // what the request may have got ended with the session: nothing is unknown
		}
		t.s.core.EndTicket(&t.Ticket, err)
		return false
	}
	var rep coorddv1.LockAcquireReply
	if err := unmarshal(c.reply, &rep); err != nil {
		t.s.core.EndTicket(&t.Ticket, localError(coorddv1.CodeInternal, "the answer to %s can't be read: %v", t.want.verb, err))
		return false
	}
	return t.s.core.Acquired(&t.Ticket, &rep, t.s.c.clock.Now())
}

// askAgain repeats the request of a ticket that the service did not mention: the answer is its present state.
func (s *Session) askAgain(t *ticket) {
	c := &call{verb: t.want.verb, name: t.Name, raw: t.raw, seq: t.Seq, alone: true, done: make(chan struct{})}
	c.answered = func() { t.take(c) }
	s.submit(c)
}
