package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// acquireTicket sends the request and blocks until it is granted, rejected or abandoned.
func (s *Session) acquireTicket(ctx context.Context, spec *acquireSpec) (_ *ticket, wasQueued bool, err error) {
	if err := ctx.Err(); err != nil {
		return nil, false, fmt.Errorf("%v: %w", spec, contextError(ctx))
	}
	t := newTicket(s, spec, ctx)
	claimed, err := s.claimInherited(t)
	if err != nil {
		return nil, false, fmt.Errorf("%v: %w", spec, err)
	}
	if claimed {
		return t, false, nil
	}
	c, err := newCall(spec.verb, spec.Name, spec.request(t.Holding()))
	if err != nil {
		return nil, false, err
	}
	t.raw = c.raw
	c.ticket = t
	c.onDone = func() { t.handleResponse(c) }
	began := s.c.clock.Now()
	timeout := s.cfg.timeout
	if spec.limit > 0 {
		timeout = min(timeout, spec.responseTimeout())
	}
	s.c.releases.orderAcquire(c)
	s.submitInline(ctx, c)
	select {
	case <-t.settled: // fast path
		return t.outcome(c, false)
	default:
	}

	timer := s.c.clock.NewTimer(timeout - (s.c.clock.Now().Mono - began.Mono))
	defer timer.Stop()
	queued := t.enqueued()
	var loginRejected, loginExpired <-chan struct{}
	if !spec.tryOnce() {
		loginRejected = s.c.conn.login.rejection()
		loginExpired = s.c.conn.login.expiry().Done()
	}
	for {
		select {
		case <-t.settled:
			return t.outcome(c, wasQueued)
		case <-queued:
			queued = nil
			wasQueued = true
			spec.options.recordQueued()
			timer.Stop()
			if spec.limit > 0 && spec.left() < clock.Never/2 { // avoid overflow
				timer.Reset(max(spec.left(), 0) + spec.grace())
			}
			s.rescheduleRenewal() // renewals also deliver the grant, in case its event is lost
		case <-timer.C():
			select { // after a stall the response may also be ready; prefer it
			case <-t.settled:
				continue
			case <-queued:
				continue
			default:
			}
			if spec.tryOnce() || wasQueued || spec.left() <= 0 || spec.policy == failInOutage {
				err := s.abandonTicket(t, c, nil)
				if wasQueued && !isUnknown(err) {
					err = localError(coorddv1.CodeWaitTimeout, "")
				}
				return nil, wasQueued, fmt.Errorf("%v: %w", spec, err)
			}
			// The request stays in flight with the same seq, so the cluster executes it at most
			// once.
			spec.report(ctx, fmt.Errorf("%v: %w", spec, s.pendingError(c)))
			timer.Reset(min(s.cfg.timeout, spec.left()))
		case <-loginRejected:
			loginRejected = s.c.conn.login.rejection()
			spec.report(ctx, fmt.Errorf("%v: %w", spec, s.c.conn.explainDisconnect(ErrNoLeader)))
		case <-loginExpired:
			return nil, wasQueued, fmt.Errorf("%v: %w", spec, s.abandonTicket(t, c, errLoginRejected))
		case rejection := <-t.rejected:
			return nil, wasQueued, fmt.Errorf("%v: %w", spec, s.abandonTicket(t, c, rejection))
		case <-ctx.Done():
			err := s.abandonTicket(t, c, contextError(ctx))
			if fence := s.heldFence(spec.Name); fence != 0 && !spec.NoHold {
				return nil, wasQueued, fmt.Errorf("%v: %w; this session already holds the lock with fencing token %d",
					spec, err, fence)
			}
			return nil, wasQueued, fmt.Errorf("%v: %w", spec, err)
		}
	}
}

// pendingError returns an error that explains why c has no response yet.
func (s *Session) pendingError(c *call) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.c.conn.explainDisconnect(cmp.Or(c.lastErr, ErrTimeout))
}

// outcome converts a settled ticket to the result of acquireTicket. If a barrier arrival may have
// counted before its session expired, outcome returns the ticket with an error that matches
// ErrOutcomeUnknown.
func (t *ticket) outcome(c *call, wasQueued bool) (*ticket, bool, error) {
	got, err := t.result()
	if !t.spec.arrival || !errors.Is(err, ErrSessionExpired) {
		return got, wasQueued, err
	}
	<-c.done // ending a session finishes all its calls
	if c.err != nil && !isUnknown(c.err) {
		return nil, wasQueued, err
	}
	if !isUnknown(err) {
		err = chain(err, ErrOutcomeUnknown)
	}
	return t, wasQueued, err
}

// rejectWaits fails all pending requests in a session whose renewal was permanently rejected.
func (s *Session) rejectWaits(rejection error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.core.Tickets() {
		select {
		case t.Owner.(*ticket).rejected <- rejection:
		default:
		}
	}
}

// result returns the settled ticket, or its error if it failed.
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
		return nil, err // these errors already name the lock
	}
	return nil, fmt.Errorf("%v: %w", t.spec, err)
}

// heldFence returns the session's fence for the named lock, or 0 if the session does not hold it.
func (s *Session) heldFence(name string) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.core.Holds() {
		if h.Name == name {
			return h.Fence
		}
	}
	return 0
}

// handleResponse processes the response to the ticket's request, or to a retry of it.
func (t *ticket) handleResponse(c *call) {
	if t.handleResponseLocked(c) {
		t.s.renewNow()
	}
}

func (t *ticket) handleResponseLocked(c *call) (renewNow bool) {
	t.s.mu.Lock()
	defer t.s.mu.Unlock()
	defer t.syncStateLocked()
	if c.err != nil {
		err := c.err
		if sessionGone(err) && t.s.err != nil {
			err = t.s.err // the outcome is known, because the end of the session released any grant
		}
		t.s.core.EndTicket(&t.Ticket, err)
		return false
	}
	var rep coorddv1.LockAcquireReply
	if err := unmarshal(c.reply, &rep); err != nil {
		t.s.core.EndTicket(&t.Ticket, localError(coorddv1.CodeInternal, "failed to decode %s response: %v", t.spec.verb, err))
		return false
	}
	return t.s.core.Acquired(&t.Ticket, &rep, t.s.c.clock.Now())
}

// resendTicket resends the request for a ticket that is missing from a renewal response. The
// response to that request reports the ticket's current state.
func (s *Session) resendTicket(t *ticket) {
	c := &call{verb: t.spec.verb, name: t.Name, raw: t.raw, seq: t.Seq, done: make(chan struct{})}
	c.resent = true
	c.unbatched = true
	c.onDone = func() { t.handleResponse(c) }
	s.submit(c)
}
