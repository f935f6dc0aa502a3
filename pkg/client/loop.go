package client

import (
	"sync/atomic"

	"github.com/coordd/coordd/internal/protocol/retry"
)

// loop is the state that the successive waits of an election, a shard worker or a Locker share.
type loop struct {
	causes retry.Causes
	// admitted is set once a request has been queued or granted. Another client can fill the
	// namespace at any time, so a quota ends only a loop that is starting.
	admitted atomic.Bool
}

// option makes a call one of the loop's waits.
func (l *loop) option(o *lockOptions) { o.loop = l }

// newWaiter returns a waiter for the time between two waits.
func (l *loop) newWaiter(c *Client) waiter {
	w := c.newWaiter(0)
	w.causes = &l.causes
	return w
}

// recordSuccess records that a wait was granted.
func (l *loop) recordSuccess() {
	l.admitted.Store(true)
	l.causes.Reset()
}

// recordQueued records that a wait was queued. o may be nil.
func (o *lockOptions) recordQueued() {
	if o != nil && o.loop != nil {
		o.loop.recordSuccess()
	}
}
