package client

import (
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
)

// cancelTimeout is how long a canceled call waits for the cluster to confirm that the call acquired
// nothing.
const cancelTimeout = time.Second

// abandonTicket cancels a ticket whose caller has stopped waiting, and returns the error for that
// caller. cause is the context's error, or nil if the client timeout expired.
func (s *Session) abandonTicket(t *ticket, c *call, cause error) error {
	// Call before modifying the ticket, so the error reflects its current state.
	callErr := s.abandon(c, cause)
	s.mu.Lock()
	t.Withdrawn = true
	sent, state := t.Seq != 0, t.State
	s.mu.Unlock()
	if callErr == nil { // the request got a response, so the ticket was queued
		callErr = cause
		if callErr == nil {
			callErr = ErrTimeout
		}
	}
	if !sent || state == session.Ended && cause == nil {
		return callErr
	}
	confirmed := make(chan struct{})
	switch state {
	case session.Ended:
		close(confirmed)
	case session.Granted: // granted just before the cancellation
		s.background(func() {
			if t.unlock(s) {
				close(confirmed)
			}
		})
	default:
		s.cancelTicket(t, func() { close(confirmed) })
	}
	timer := s.c.clock.NewTimer(t.spec.cleanupTimeout())
	defer timer.Stop()
	select {
	case <-confirmed:
		return withoutUnknown(callErr, cause)
	case <-s.done: // the session's locks are released, or soon will be
	case <-timer.C():
	}
	if errors.Is(callErr, ErrOutcomeUnknown) {
		return callErr
	}
	return chain(ErrOutcomeUnknown, callErr)
}

// unlock releases the locks granted to a ticket. It returns false if the session ends before the
// release is confirmed.
func (t *ticket) unlock(s *Session) bool {
	var locks []*Lock
	switch {
	case t.lock != nil:
		locks = []*Lock{t.lock}
	case t.set != nil:
		locks = t.set.locks
	}
	for _, l := range locks {
		_ = l.Unlock(s.ctx) // on failure, the release continues in the background
		if !errors.Is(l.Valid(), ErrReleased) {
			continue // already lost
		}
		select {
		case <-l.released:
		case <-s.done:
			return false
		}
	}
	return true
}

// withoutUnknown removes ErrOutcomeUnknown from callErr. Use it once the outcome is known.
func withoutUnknown(callErr, cause error) error {
	if !errors.Is(callErr, ErrOutcomeUnknown) {
		return callErr
	}
	if cause != nil {
		return cause
	}
	if e, ok := errors.AsType[*Error](callErr); ok && e.Code == coorddv1.CodeBusy {
		return chain(ErrTimeout, e) // a bare timeout would suggest an outage
	}
	return ErrTimeout
}

// cancelTicket removes a ticket from the queue and releases anything granted to it, retrying until
// the outcome is known. It then calls confirmed exactly once.
func (s *Session) cancelTicket(t *ticket, confirmed func()) {
	c, err := newCall(verb.LockCancel, t.QueueName(), &coorddv1.LockCancelRequest{Ticket: t.Seq})
	if err != nil { // unreachable: the request is a single integer
		return
	}
	c.onDone = func() {
		var rep coorddv1.LockCancelReply
		err := c.err
		if err == nil {
			err = proto.Unmarshal(c.reply, &rep)
		}
		if err != nil && !sessionGone(err) {
			s.handleCancelFailure(t, err, confirmed)
			return
		}
		s.mu.Lock()
		t.confirmed = confirmed
		got, all := s.core.Cancelled(&t.Ticket, &rep, s.c.clock.Now())
		t.syncStateLocked()
		s.mu.Unlock()
		switch {
		case !all:
			s.renewNow()
		case got != nil:
			s.release(got.Name, got.Fence, t.Reentrant, func(error) { confirmed() })
		default:
			confirmed()
		}
	}
	s.submit(c)
}

// handleCancelFailure cleans up a ticket whose cancellation failed. The original request is retried
// until it gets a response, and any grant is then released.
func (s *Session) handleCancelFailure(t *ticket, err error, confirmed func()) {
	s.cfg.log.Warn("failed to cancel pending request", "for", t.spec, "ticket", t.Seq, "error", err)
	if t.Names != nil {
		s.mu.Lock()
		t.confirmed = confirmed
		s.core.Abandon(&t.Ticket, s.c.clock.Now())
		t.syncStateLocked()
		s.mu.Unlock()
		s.renewNow()
		return
	}
	s.background(func() {
		select {
		case <-s.done:
		case <-t.settled:
			if t.State == session.Ended || t.NoHold {
				confirmed()
				return
			}
			s.release(t.Grants[0].Name, t.Grants[0].Fence, t.Reentrant, func(error) { confirmed() })
		}
	})
}
