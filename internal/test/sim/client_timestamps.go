package sim

import (
	"github.com/coordd/coordd/pkg/client/lease"
)

// askStamps asks for timestamps.
func (c *client) askStamps(n int64) {
	tries := 0
	c.ask("timestamps", 0, func() (message, bool) {
		tries++
		return message{count: n, floor: c.w.seen.ids.made.stamped}, tries <= 5
	}, func(a *answer, _ lease.Instant) {
		if a.stamps != nil {
			c.w.seen.ids.stamped(c, a.stamps)
		}
	})
}
