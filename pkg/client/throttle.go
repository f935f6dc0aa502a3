package client

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coordd/coordd/internal/protocol/retry"
)

// throttlePause returns the delay after the nth rejection by the rate limit.
func throttlePause(n int, rejection error) time.Duration {
	e, _ := errors.AsType[*Error](rejection) // only an *Error has this class
	pause := retry.Pause(n, e.Details)
	return pause + rand.N(pause/10)
}

// handleThrottling handles a rejection by the rate limit, and reports whether the request ends with
// it. A session parks its commands, so that they occupy no flight, and the gateway can leave the
// retry to its caller. Any other request retries until its context is done.
func (a *pendingRequest) handleThrottling(rejection error, relay *retry.Relay) (final bool) {
	a.throttled++
	a.r.priority = true
	switch {
	case a.r.inSession:
		return true
	case a.out.pending > 0: // only a retry can reveal the outcome
	case relay != nil:
		e, _ := errors.AsType[*Error](rejection)
		final = !relay.Retries(e.response())
	}
	a.sleeping = true
	a.timer.Reset(throttlePause(a.throttled, rejection))
	return final
}

// park returns a throttled call to the queue until its turn, unless its caller has left. A call that
// was certainly not executed also returns its sequence number, which would otherwise close the window
// for releases.
func (s *Session) park(c *call, rejection error) {
	s.mu.Lock()
	if cause := s.err; cause != nil {
		s.mu.Unlock()
		s.settle(c, nil, cause)
		return
	}
	t := c.ticket
	if t != nil { // released programs expect ErrTimeout from a throttled acquire
		rejection = matchAlso(rejection, ErrTimeout)
	}
	c.throttled++
	c.lastErr = rejection
	if c.delivered == 0 && !c.resent {
		if c.abandoned {
			s.mu.Unlock()
			c.finish(nil, rejection)
			return
		}
		s.core.Seqs.End(c.seq)
		c.seq = 0
		if t != nil {
			s.core.Untrack(&t.Ticket)
		}
	}
	c.parked = true
	s.queue = append(s.queue, c)
	pause := throttlePause(c.throttled, rejection)
	s.mu.Unlock()
	s.c.clock.AfterFunc(pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		c.parked = false
		s.startSenderLocked()
	})
}

// startUpkeepSenderLocked sends releases and job results past flights that are retrying after BUSY.
// The leader limits those commands separately.
func (s *Session) startUpkeepSenderLocked() {
	if !s.congested || s.sendsUpkeep || !slices.ContainsFunc(s.queue, (*call).isUpkeep) {
		return
	}
	s.sendsUpkeep = true
	s.wg.Go(func() { s.sendQueued(true) })
}

func (c *call) isUpkeep() bool { return c.verb.Upkeep }

// recordFailureLocked records why an attempt of c failed.
func (s *Session) recordFailureLocked(c *call, err error, notExecuted bool) {
	c.lastErr = err
	if notExecuted {
		c.delivered--
	}
	if retry.ClassOf(err) == retry.Busy {
		s.congested = true
		s.startSenderLocked()
	}
}
