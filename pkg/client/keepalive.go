package client

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/fenceset"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// interval returns the time until the next renewal is due.
func (s *Session) interval() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return min(s.core.Interval(s.ttl), session.RenewAfter(s.ttl, s.cfg.grace))
}

// untilDue returns the time until the next renewal, after one that began at the given time. The
// lease runs from when the request was sent, so a slow response shortens the interval.
func (s *Session) untilDue(began time.Duration) time.Duration {
	interval, sent := s.interval(), s.lease.known.Load().Sent.Mono
	if sent < began { // the renewal did not extend the lease
		return interval
	}
	now := s.c.clock.Now().Mono
	delay := max(0, min(interval, sent+session.RenewAfter(s.ttl, s.cfg.grace)-now))
	if beat := time.Duration(s.beat.Swap(0)); beat != 0 {
		return session.OnBeat(delay, interval, beat-now)
	}
	return delay
}

// waiting reports whether the session waits for a lock.
func (s *Session) waiting() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.core.Waiting()
}

// keepalive encodes a keepalive request from the session's current state. It also returns the
// session's digest for verb.HoldsHeader.
func (s *Session) keepalive() ([]byte, fenceset.Digest, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	body, err := proto.Marshal(&coorddv1.SessionKeepaliveRequest{
		Session:    s.id,
		Secret:     s.secret,
		Generation: s.core.Generation,
		Ack:        s.core.Seqs.Floor(),
		EventsSeen: s.core.EventsSeen,
		Cluster:    s.c.clusterID(),
	})
	return body, s.core.KnownHolds(), err
}

// renew sends keepalives until one gets a response or the session ends.
func (s *Session) renew() {
	if s.Err() != nil {
		return
	}
	req := s.c.conn.renewalRequest(s.cfg.subject(verb.SessionKeepalive, ""), s)
	defer req.renewal.end()
	// Never renew a session that has expired locally.
	req.begin = func() bool { return s.Err() == nil }
	req.body = func() ([]byte, error) {
		body, known, err := s.keepalive()
		req.renewal.holds = fenceset.Format([]fenceset.Digest{known})
		return body, err
	}
	out, err := s.c.conn.do(s.ctx, req)
	switch {
	case err == nil:
		s.handleRenewal(out.sent, out.data)
	case codeOf(err) != "":
		s.handleRenewalRejection(err)
	default: // the session ended or the connection was closed
	}
}

// handleRenewalRejection handles a non-retryable rejection of a renewal.
func (s *Session) handleRenewalRejection(err error) {
	if sessionGone(err) {
		s.end(fmt.Errorf("%w: %w", ErrSessionExpired, err), true)
		return
	}
	if code := codeOf(err); code == coorddv1.CodeWrongCluster || code == coorddv1.CodeDenied {
		s.rejectWaits(err)
	}
	// If renewals keep failing, the lease expires.
	s.cfg.log.Warn("failed to renew session", "session", s.id, "error", err)
}

// handleRenewal decodes and applies the response to a keepalive sent at the given time.
func (s *Session) handleRenewal(sent instant, data []byte) {
	var rep coorddv1.SessionReply
	if err := unmarshal(data, &rep); err != nil {
		s.cfg.log.Warn("failed to decode session renewal response", "session", s.id, "error", err)
		return
	}
	s.truncated.Store(rep.GetIncomplete() && !rep.GetUnchanged())
	if offset := rep.GetRenewOffset(); offset != nil {
		s.beat.Store(int64(sent.Mono + offset.AsDuration()))
	}
	s.applyRenewal(sent, &rep)
}

// applyRenewal applies the response to a keepalive sent at the given time.
func (s *Session) applyRenewal(sent instant, rep *coorddv1.SessionReply) {
	// A response with a different generation applies to the session's new owner, and must not
	// extend this lease.
	if rep.GetGeneration() == s.core.Generation && !s.lease.renew(sent, rep.GetNow(), rep.GetDeadline()) {
		_ = s.Err() // ends the session
		return
	}
	s.mu.Lock()
	if s.err == nil {
		s.expiry.Reset(s.lease.remaining())
	}
	n := s.core.Reconcile(rep, sent, s.c.clock.Now())
	syncStateLocked(&n)
	s.mu.Unlock()
	s.applyActions(&n)
}

// verify checks each held lock with the service. Lock.Verify invalidates any lock that is no longer
// held.
func (s *Session) verify(holds []*session.Hold) {
	s.cfg.log.Info("missed session events and the renewal response is truncated; verifying each lock",
		"session", s.id, "locks", len(holds))
	for _, h := range holds {
		l := h.Owner.(*Lock)
		for backoff := firstBackoff; ; backoff = min(2*backoff, longestBackoff) {
			class := retry.ClassOf(l.Verify(s.ctx))
			if l.Valid() != nil || !class.Temporary() && class != retry.Login { // a holder outlasts the login period
				break
			}
			clock.Sleep(s.c.clock, jitter(backoff), s.ctx.Done())
		}
	}
}
