package client

import (
	"context"
	"time"

	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// suspendCheckInterval bounds the delay in detecting a resume from suspend.
	suspendCheckInterval = 250 * time.Millisecond
	// suspendThreshold is how much further wall time must advance than monotonic time between two
	// checks to indicate a suspend.
	suspendThreshold = 20 * time.Millisecond
)

// detectSuspend calls resumed after each system suspend, until ctx is done.
func detectSuspend(ctx context.Context, clk clock.Clock, last instant, resumed func()) {
	timer := clk.NewTimer(suspendCheckInterval)
	defer timer.Stop()
	for ; ; timer.Reset(suspendCheckInterval) {
		select {
		case <-ctx.Done():
			return
		case <-timer.C():
		}
		now := clk.Now()
		if now.Wall-now.Mono > last.Wall-last.Mono+suspendThreshold {
			resumed()
		}
		last = now
	}
}

// handleResume resets all session and lock timers after a system suspend, because timers do not
// run while the system is suspended. Code that only waits on a context's Done channel, such as
// exec.CommandContext and database/sql, would otherwise notice an expiry late.
func (c *Client) handleResume() {
	c.mu.Lock()
	sessions := make([]*Session, 0, len(c.sessions))
	for s := range c.sessions {
		sessions = append(sessions, s)
	}
	c.mu.Unlock()
	for _, s := range sessions {
		s.handleResume()
	}
}

// handleResume ends the session if it expired during a suspend. Otherwise it resets the timers and
// renews immediately.
func (s *Session) handleResume() {
	if s.Err() != nil {
		return
	}
	s.mu.Lock()
	if s.err == nil && s.expiry != nil {
		s.expiry.Reset(s.lease.remaining())
	}
	for _, h := range s.core.Holds() {
		h.Owner.(*Lock).armMaxHoldLocked()
	}
	s.mu.Unlock()
	s.renewNow()
}
