package client

import "time"

const (
	// lookEvery is how late at most a client notices that its machine woke. Four looks a second cost nothing that can be measured.
	lookEvery = 250 * time.Millisecond
	// stoodStill is how far the clocks have to move apart between two looks for a sleep.
	stoodStill = 20 * time.Millisecond
)

// lookForSleep sets all timers of sessions and locks right after the machine slept: they stood still meanwhile, and programs wait
// for what they end without a look at the clock, as exec.CommandContext and database/sql do.
func (c *Client) lookForSleep(last instant) {
	timer := c.clock.NewTimer(lookEvery)
	defer timer.Stop()
	for ; ; timer.Reset(lookEvery) {
		select {
		case <-c.ctx.Done():
			return
		case <-timer.C():
		}
		now := c.clock.Now()
		if now.Wall-now.Mono > last.Wall-last.Mono+stoodStill {
			c.mu.Lock()
			sessions := make([]*Session, 0, len(c.sessions))
			for s := range c.sessions {
				sessions = append(sessions, s)
			}
			c.mu.Unlock()
			for _, s := range sessions {
				s.woke()
			}
		}
		last = now
	}
}

// woke ends what is over by the clock, and has the rest end in time.
func (s *Session) woke() {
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
