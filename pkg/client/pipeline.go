package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/protocol/retry"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// maxFlights is the maximum number of messages in flight per session. Further calls queue up
	// and form the next batch, so batching needs no timer.
	maxFlights = 4
	// maxUnbatchedFlights replaces maxFlights for a session that is not permitted to send batches.
	maxUnbatchedFlights = 64
	batchBytes          = 200 << 10
	commandBytes        = 64 // approximate per-command overhead in a batch, excluding name and body
)

// startSenderLocked starts another sender if calls are queued and the in-flight limit allows it.
func (s *Session) startSenderLocked() {
	switch {
	case len(s.queue) == 0 || s.err != nil:
	case s.flights >= s.flightLimitLocked():
		s.startUpkeepSenderLocked()
	default:
		s.flights++
		s.wg.Go(func() { s.sendQueued(false) })
	}
}

func (s *Session) endFlightLocked() {
	s.flights--
	s.congested = s.congested && s.flights > 0
}

func (s *Session) flightLimitLocked() int {
	if s.noBatch {
		return maxUnbatchedFlights
	}
	return maxFlights
}

// submitInline submits a call whose caller will wait for it until ctx is done. If the call does not
// need to queue, it is sent on the caller's goroutine, which saves a goroutine switch. submitInline
// returns when the response arrives, ctx is done or the first attempt fails; an unfinished call
// continues in the background.
func (s *Session) submitInline(ctx context.Context, c *call) {
	batch, ok := s.beginFlight(c)
	if !ok {
		s.submit(c)
		return
	}
	defer s.wg.Done()
	if batch != nil {
		s.sendBatchInline(ctx, batch)
		return
	}
	a := s.c.conn.newPending(s.singleRequest(c))
	if err := a.run(s.ctx, ctx); err != errDetached {
		s.endFlight(c, a, err)
		return
	}
	s.wg.Go(func() { s.endFlight(c, a, a.run(s.ctx, nil)) })
}

// sendBatchInline is the part of submitInline for a call that carries deferred releases.
func (s *Session) sendBatchInline(ctx context.Context, calls []*call) {
	a := s.c.conn.newPending(s.batchRequest(calls))
	if err := a.run(s.ctx, ctx); err != errDetached {
		s.endBatchFlight(calls, a, err)
		return
	}
	s.wg.Go(func() { s.endBatchFlight(calls, a, a.run(s.ctx, nil)) })
}

// endFlight completes an inline call whose request finished with err.
func (s *Session) endFlight(c *call, a *pendingRequest, err error) {
	reply := a.out.data
	a.end()
	s.settle(c, reply, err)
	s.leaveFlight(c)
}

// endBatchFlight is like endFlight for a batch. Retries continue in the background.
func (s *Session) endBatchFlight(calls []*call, a *pendingRequest, err error) {
	reply := a.out.data
	a.end()
	retries := s.settleBatch(calls, reply, err)
	if len(retries) == 0 {
		s.leaveFlight(calls...)
		return
	}
	s.wg.Go(func() {
		clock.Sleep(s.c.clock, jitter(firstBackoff), s.ctx.Done())
		s.exchange(retries)
		s.leaveFlight(calls...)
	})
}

// leaveFlight frees the in-flight slot of inline calls, or passes it to calls that were queued in
// the meantime.
func (s *Session) leaveFlight(calls ...*call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endSeqsLocked(calls)
	if len(s.queue) > 0 && s.err == nil {
		s.wg.Go(func() { s.sendQueued(false) })
		return
	}
	s.endFlightLocked()
}

// beginFlight reserves an in-flight slot for an inline call, if one is free and the queue is empty.
// On success it increments s.wg, and the caller must end the flight. If releases were deferred,
// batch holds them, followed by c.
func (s *Session) beginFlight(c *call) (batch []*call, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := len(s.deferred)
	if s.err != nil || len(s.queue) > 0 || s.flights >= s.flightLimitLocked() || s.core.Seqs.Room() <= n {
		return nil, false
	}
	if s.cfg.timeout < firstAttemptTimeout || !s.c.conn.responsive() {
		return nil, false
	}
	if n > 0 && (s.noBatch || len(c.raw) > batchBytes/2) {
		return nil, false
	}
	setSelected(s.deferred, true)
	blocked := s.blockedLocked(c)
	setSelected(s.deferred, false)
	if blocked {
		return nil, false
	}
	if n > 0 {
		batch = s.drainDeferredLocked(make([]*call, 0, n+1))
		for _, release := range batch {
			s.assignSeqLocked(release)
		}
		batch = append(batch, c)
	}
	s.assignSeqLocked(c)
	s.flights++
	s.wg.Add(1)
	return batch, true
}

func setSelected(calls []*call, selected bool) {
	for _, c := range calls {
		c.selected = selected
	}
}

// sendQueued sends queued calls, one message at a time, until the queue is empty.
func (s *Session) sendQueued(onlyUpkeep bool) {
	for {
		calls := s.dequeue(onlyUpkeep)
		if len(calls) == 0 {
			return
		}
		s.exchange(calls)
		s.completeCalls(calls)
	}
}

// dequeue removes the calls for the next message from the queue and assigns their sequence numbers.
// It skips parked calls, and acquires that wait for a release. If no call can be sent, it releases
// the in-flight slot.
func (s *Session) dequeue(onlyUpkeep bool) []*call {
	s.mu.Lock()
	defer s.mu.Unlock()
	var first *call
	n, size := 0, 0
	for _, c := range s.queue {
		if c.parked || onlyUpkeep && !c.isUpkeep() || s.blockedLocked(c) {
			continue
		}
		size += len(c.raw) + len(c.name) + commandBytes
		full := n == verb.MaxBatchCommands || size > batchBytes
		if n > 0 && (full || c.unbatched || first.unbatched || s.noBatch) {
			break
		}
		if c.seq == 0 {
			if !s.core.Seqs.Open() {
				break
			}
			s.assignSeqLocked(c)
		}
		first = cmp.Or(first, c)
		c.selected = true
		n++
	}
	if n == 0 { // also after the end of the session, which empties the queue
		if onlyUpkeep {
			s.sendsUpkeep = false
		} else {
			s.endFlightLocked()
		}
		return nil
	}
	calls := make([]*call, 0, n)
	kept := s.queue[:0]
	for i, c := range s.queue {
		if len(calls) == n {
			kept = append(kept, s.queue[i:]...)
			break
		}
		if c.selected {
			c.selected = false
			calls = append(calls, c)
		} else {
			kept = append(kept, c)
		}
	}
	clear(s.queue[len(kept):])
	s.queue = kept
	return calls
}

// assignSeqLocked assigns the session's next sequence number to c. The window must be open.
func (s *Session) assignSeqLocked(c *call) {
	c.seq = s.core.Seqs.Begin()
	if t := c.ticket; t != nil {
		t.Seq = c.seq
		s.core.Track(&t.Ticket)
	}
}

// completeCalls releases the sequence numbers of finished calls, and starts sending calls that were
// waiting for room in the sequence window.
func (s *Session) completeCalls(calls []*call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endSeqsLocked(calls)
	s.startSenderLocked()
}

func (s *Session) endSeqsLocked(calls []*call) {
	for _, c := range calls {
		if c.isDone() { // another sender may own a call that was returned to the queue
			s.core.Seqs.End(c.seq)
		}
	}
}

// returnToQueue puts unanswered calls back at the front of the queue, to be sent individually.
func (s *Session) returnToQueue(calls []*call) {
	s.mu.Lock()
	cause := s.err
	if cause == nil {
		for _, c := range calls {
			c.unbatched = true
		}
		s.queue = slices.Insert(s.queue, 0, calls...)
		for range calls {
			s.startSenderLocked()
		}
	}
	s.mu.Unlock()
	if cause != nil {
		for _, c := range calls {
			s.settle(c, nil, cause)
		}
	}
}

// exchange sends calls until each has a response or is abandoned.
func (s *Session) exchange(calls []*call) {
	for backoff := firstBackoff; len(calls) > 1; backoff = min(2*backoff, longestBackoff) {
		calls = s.sendBatch(calls)
		if len(calls) == 0 {
			return
		}
		clock.Sleep(s.c.clock, jitter(backoff), s.ctx.Done())
	}
	s.sendOne(calls[0])
}

// singleRequest returns the request that sends c unbatched.
func (s *Session) singleRequest(c *call) request {
	return request{subject: s.cfg.subject(c.verb, c.name), s: s, call: c, inSession: true, priority: c.throttled > 0}
}

// failAttempt records why an attempt for the given calls failed.
func (s *Session) failAttempt(lastErr error, notExecuted bool, calls ...*call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range calls {
		s.recordFailureLocked(c, lastErr, notExecuted)
	}
}

// beginAttempt reports whether any of the calls still needs a response. If so, it assumes that the
// attempt is delivered unless it later learns otherwise.
func (s *Session) beginAttempt(calls ...*call) bool {
	if s.Err() != nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// Once sent, an acquire is retried until it gets a response, because only the response shows
	// whether the lock was granted.
	if !slices.ContainsFunc(calls, func(c *call) bool { return c.ticket != nil || !c.abandoned }) {
		return false
	}
	for _, c := range calls {
		c.delivered++
	}
	return true
}

// sendOne sends one command unbatched.
func (s *Session) sendOne(c *call) {
	r := s.singleRequest(c)
	out, err := s.c.conn.do(s.ctx, &r)
	s.settle(c, out.data, err)
}

// sendBatch sends several commands in one message, and returns those that failed with a retryable
// error.
func (s *Session) sendBatch(calls []*call) (retries []*call) {
	r := s.batchRequest(calls)
	out, err := s.c.conn.do(s.ctx, &r)
	return s.settleBatch(calls, out.data, err)
}

// batchRequest returns the request that sends calls in one message.
func (s *Session) batchRequest(calls []*call) request {
	return request{
		subject: s.cfg.subject(verb.Batch, ""),
		body:    func() ([]byte, error) { return s.encodeBatch(calls) },
		begin:   func() bool { return s.beginAttempt(calls...) },
		failed:  func(lastErr error, notExecuted bool) { s.failAttempt(lastErr, notExecuted, calls...) },

		inSession: true,
		priority:  slices.ContainsFunc(calls, func(c *call) bool { return c.throttled > 0 }),
	}
}

// settleBatch finishes the calls of a batch from its response or error, and returns those that
// failed with a retryable error.
func (s *Session) settleBatch(calls []*call, reply []byte, err error) (retries []*call) {
	var rep coorddv1.BatchReply
	if err == nil {
		if decodeErr := unmarshal(reply, &rep); decodeErr != nil || len(rep.GetResults()) != len(calls) {
			err = localError(coorddv1.CodeInternal, "failed to decode the response to a batch of %d commands", len(calls))
		}
		s.c.conn.recordIndex(rep.GetIndex())
	}
	switch code := codeOf(err); {
	case err == nil:
	case code == "" || sessionGone(err) || retry.ClassOf(err) == retry.Throttled:
		for _, c := range calls {
			s.settle(c, nil, err)
		}
		return nil
	default:
		// The whole batch was rejected, because of one command, its size or a missing permission.
		// Resend the commands individually so that each gets its own response.
		if code == coorddv1.CodeDenied {
			s.cfg.log.Info("batches are not permitted; falling back to individual requests", "namespace", s.cfg.namespace)
			s.mu.Lock()
			s.noBatch = true
			s.mu.Unlock()
		}
		s.returnToQueue(calls)
		return nil
	}
	for i, c := range calls {
		r := rep.GetResults()[i]
		switch e := r.GetError(); {
		case e == nil:
			s.settle(c, r.GetRaw(), nil)
		case retry.ClassOfResponse(e) == retry.Throttled:
			s.failAttempt(errorOf(e, c.name), true, c)
			s.park(c, errorOf(e, c.name))
		case e.GetRetryable():
			s.failAttempt(errorOf(e, c.name), false, c)
			retries = append(retries, c)
		default:
			s.settle(c, nil, rejectionOf(e, c.name))
		}
	}
	return retries
}

// settle finishes a call with its response or error.
func (s *Session) settle(c *call, reply []byte, err error) {
	if err == nil {
		c.finish(reply, nil)
		return
	}
	var locked *LockedError
	var deadlock *DeadlockError
	switch {
	case err == context.Cause(s.ctx): // the session ended without a response to this call
		if s.attempts(c) > 0 {
			err = chain(ErrOutcomeUnknown, err)
		}
	case retry.ClassOf(err) == retry.Throttled:
		s.park(c, err)
		return
	case errors.As(err, &locked):
		locked.Name = c.name
		if c.ticket != nil {
			locked.noun = c.ticket.spec.noun
		}
	case errors.As(err, &deadlock):
		deadlock.Name = c.name
		if c.ticket != nil {
			deadlock.Name = c.ticket.QueueName()
		}
	case sessionGone(err):
		s.end(fmt.Errorf("%w: %w", ErrSessionExpired, err), true)
		if s.attempts(c) > 1 { // an earlier attempt may have been executed
			err = chain(ErrOutcomeUnknown, err)
		}
	case codeOf(err) == coorddv1.CodeRequestStale && s.attempts(c) > 1:
		err = chain(ErrOutcomeUnknown, err)
	case codeOf(err) != "":
	default: // the session ended, the connection closed, or the call was abandoned
		if sessionErr := s.Err(); sessionErr != nil {
			err = sessionErr
		}
		if s.attempts(c) > 0 {
			err = chain(ErrOutcomeUnknown, err)
		}
	}
	c.finish(reply, err)
}

// attempts returns the number of attempts of c that the service may have executed.
func (s *Session) attempts(c *call) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return c.delivered
}
