package natsserver

import (
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// lazyDeadlines creates in-process connections with cheap write deadlines.
type lazyDeadlines struct{ nats.InProcessConnProvider }

// InProcessConn implements nats.InProcessConnProvider.
func (p lazyDeadlines) InProcessConn() (net.Conn, error) {
	conn, err := p.InProcessConnProvider.InProcessConn()
	if err != nil {
		return nil, err
	}
	return &lazyDeadlineConn{Conn: conn}, nil
}

// lazyDeadlineConn avoids the timer that a net.Pipe allocates for each write deadline: nats.go sets
// a deadline before every write and clears the deadline afterwards. The connection keeps one timer,
// which fires no later than the current deadline and only then passes that deadline to the pipe. A
// blocked write therefore fails at the same time as on a plain pipe.
type lazyDeadlineConn struct {
	net.Conn

	mu       sync.Mutex
	deadline time.Time // zero for none
	applied  bool      // the pipe has the deadline
	timer    *time.Timer
	firesAt  time.Time // zero unless the timer is running
}

// SetWriteDeadline implements net.Conn.
func (c *lazyDeadlineConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.deadline = t
	if c.applied || !t.IsZero() && time.Until(t) <= 0 {
		return c.applyLocked()
	}
	if t.IsZero() || !c.firesAt.IsZero() && !t.Before(c.firesAt) {
		return nil
	}
	c.firesAt = t
	if c.timer == nil {
		c.timer = time.AfterFunc(time.Until(t), c.onTimer)
	} else {
		c.timer.Reset(time.Until(t))
	}
	return nil
}

func (c *lazyDeadlineConn) onTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.firesAt = time.Time{}
	_ = c.applyLocked() // fails only on a closed pipe, where no write blocks
}

func (c *lazyDeadlineConn) applyLocked() error {
	c.applied = !c.deadline.IsZero()
	return c.Conn.SetWriteDeadline(c.deadline)
}

// SetDeadline implements net.Conn.
func (c *lazyDeadlineConn) SetDeadline(t time.Time) error {
	if err := c.SetReadDeadline(t); err != nil {
		return err
	}
	return c.SetWriteDeadline(t)
}

// Close implements net.Conn.
func (c *lazyDeadlineConn) Close() error {
	c.mu.Lock()
	if c.timer != nil {
		c.timer.Stop()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}
