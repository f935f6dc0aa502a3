package client

import "time"

const (
	// suspendCheckInterval is how late at most a client notices that its machine woke. Four looks a second cost nothing that can be measured.
	suspendCheckInterval = 250 * time.Millisecond
	// suspendThreshold is how far the clocks have to move apart between two looks for a sleep.
	suspendThreshold = 20 * time.Millisecond
)

// detectSuspend sets all timers of sessions and locks right after the machine slept: they stood still meanwhile, and programs wait
// for what they end without a look at the clock, as exec.CommandContext and database/sql do.
func (c *Client) detectSuspend(last instant) {
	timer := c.clock.NewTimer(suspendCheckInterval)
	defer timer.Stop()
	for ; ; timer.Reset(suspendCheckInterval) {
		select {
		case <-c.ctx.Done():
			return
		case <-timer.C():
		}
		now := c.clock.Now()
		if now.Wall-now.Mono > last.Wall-last.Mono+suspendThreshold {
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
		last = now
	}
}

// handleResume ends what is over by the clock, and has the rest end in time.
func (s *Session) handleResume() {
	if s.Err() != nil {
		return
	}
	s.mu.Lock()
	if s.err == nil && s.expiry != nil {
		s.expiry.Reset(s.lease.remaining())
	}
	for _, h := range s.core.Holds() {
		h.Owner.(*Lock).boundLocked()
	}
	s.mu.Unlock()
	s.soon()
}
