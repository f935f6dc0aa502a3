package client

import (
	"context"
	"errors"
	"fmt"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// await waits in this session and never replaces it, because the caller opened it and must be
// notified if it expires.
func (s *Session) await(ctx context.Context, spec *acquireSpec) (*ticket, error) {
	t, _, err := s.acquireTicket(ctx, spec)
	return t, err
}

// await waits in the default session. If that session expires while it holds no locks, the caller
// has lost only its place in the queue, so await queues again in a new session.
func (c *Client) await(ctx context.Context, spec *acquireSpec) (*ticket, error) {
	var expired *Session
	for {
		s, err := c.sessionAfter(ctx, &spec.waiter, expired)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", spec, err)
		}
		if spec.limit > 0 {
			spec.options.wait = new(spec.queueLimit())
		}
		began := c.clock.Now().Mono
		obtain := s.acquireTicket
		if spec.arrival {
			obtain = s.arrive
		}
		t, queued, err := obtain(ctx, spec)
		if !s.expiredWith(err) || spec.arrival && isUnknown(err) {
			return t, err
		}
		// Do not retry in a new session: the caller would not notice that its other locks were
		// lost. If the session had already expired in the cluster before the call, replace it as
		// usual.
		if endedBefore := !queued && !spec.interrupted && sessionGone(err); s.lostHolds && !endedBefore {
			return nil, err
		}
		if spec.policy == failInOutage && (queued || expired != nil) {
			return nil, err
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%v: %w", spec, contextError(ctx))
		}
		if expired != nil {
			spec.pace(ctx, began, err)
		}
		if spec.left() <= 0 && c.conn.unreachable() {
			return nil, fmt.Errorf("%v: %w", spec, ErrNoLeader)
		}
		spec.report(ctx, err)
		expired = s
	}
}

// expiredWith reports whether err is the expiry of this session.
func (s *Session) expiredWith(err error) bool {
	return errors.Is(err, ErrSessionExpired) && errors.Is(s.Err(), ErrSessionExpired)
}

// sessionAfter closes the expired session, if any, on the server, and then returns the default
// session.
func (c *Client) sessionAfter(ctx context.Context, w *waiter, expired *Session) (s *Session, err error) {
	err = w.retryThroughOutages(ctx, func(ctx context.Context) (err error) {
		if expired != nil {
			if err := expired.closeExpired(ctx); err != nil {
				return err
			}
			expired = nil
		}
		if s, err = c.session(ctx); errors.Is(err, ErrSessionExpired) && ctx.Err() == nil {
			return chain(err, ErrTimeout) // the session expired before its response arrived
		}
		return err
	})
	return s, err
}

// closeExpired closes an expired session in the cluster. A new leader extends every session, so the
// old ticket could otherwise be granted and block the queue for a whole TTL.
func (s *Session) closeExpired(ctx context.Context) error {
	if sessionGone(s.Err()) {
		return nil
	}
	if s.arrivals.Load() > 0 {
		return fmt.Errorf("the outcome of a barrier arrival is still unknown: %w", ErrTimeout)
	}
	bounded, cancel := clock.WithTimeout(ctx, s.c.clock, s.cfg.timeout, ErrTimeout)
	defer cancel()
	err := s.sendClose(bounded)
	switch {
	case err != nil && ctx.Err() != nil:
		return contextError(ctx)
	case retry.Continues(err), retry.ClassOf(err) == retry.Login:
		return fmt.Errorf("failed to close expired session: %w", err)
	}
	return nil // if the close was rejected, the session expires because it is no longer renewed
}

// arrive is the barrier variant of acquireTicket. If the session expires after the arrival may have
// been executed, arrive queries the cluster for the outcome. The error matches ErrOutcomeUnknown
// unless the arrival definitely did not count.
func (s *Session) arrive(ctx context.Context, spec *acquireSpec) (*ticket, bool, error) {
	s.arrivals.Add(1)
	defer func() {
		if s.arrivals.Add(-1) == 0 && errors.Is(s.Err(), ErrSessionExpired) && !sessionGone(s.Err()) {
			s.closeInBackground()
		}
	}()
	t, queued, err := s.acquireTicket(ctx, spec)
	if !s.expiredWith(err) || !isUnknown(err) || s.lostHolds || t == nil {
		return t, queued, err
	}
	passed, cancelErr := s.cancelArrival(ctx, t, err)
	switch {
	case cancelErr == nil && passed:
		return t, queued, nil
	case cancelErr == nil:
		return nil, queued, fmt.Errorf("%v: %w", spec, s.Err())
	case sessionGone(cancelErr):
		return nil, queued, err
	}
	return nil, queued, chain(err, cancelErr)
}

// cancelArrival cancels an arrival in a session that has expired locally but may still be alive in
// the cluster. passed reports whether the barrier had already released the party.
func (s *Session) cancelArrival(ctx context.Context, t *ticket, cause error) (passed bool, err error) {
	s.mu.Lock()
	if sessionGone(s.err) || !s.core.Seqs.Open() || t.InDoubt() {
		s.mu.Unlock()
		return false, localError(coorddv1.CodeSessionExpired, "")
	}
	// Do not acknowledge any responses in this request, so that the cluster keeps its record of the
	// ticket.
	req := &coorddv1.LockCancelRequest{
		Session:    s.id,
		Secret:     s.secret,
		Generation: s.core.Generation,
		Seq:        s.core.Seqs.Begin(),
		Ticket:     t.Seq,
	}
	s.mu.Unlock()
	req.Cluster = s.c.clusterID()
	t.spec.report(ctx, cause)
	var rep coorddv1.LockCancelReply
	err = t.spec.retryThroughOutages(ctx, func(ctx context.Context) error {
		_, err := s.c.request(ctx, s.cfg, verb.LockCancel, t.Name, req, &rep)
		return err
	})
	return rep.GetState() == coorddv1.LockCancelReply_ALREADY_GRANTED, err
}
