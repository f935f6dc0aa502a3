package coorddtest

import (
	"net"
	"sync"

	"github.com/nats-io/nats.go"
)

// dialer creates the connections of one client, and can block their traffic.
type dialer struct {
	provider nats.InProcessConnProvider

	onReconnect func()

	mu      sync.Mutex
	cond    *sync.Cond
	blocked bool
	dials   int
}

func newDialer(p nats.InProcessConnProvider, onReconnect func()) *dialer {
	d := &dialer{provider: p, onReconnect: onReconnect}
	d.cond = sync.NewCond(&d.mu)
	return d
}

// setBlocked blocks or unblocks traffic in both directions. Blocked data is delayed, not lost.
func (d *dialer) setBlocked(blocked bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.blocked = blocked
	d.cond.Broadcast()
}

// InProcessConn implements nats.InProcessConnProvider.
func (d *dialer) InProcessConn() (net.Conn, error) {
	inner, err := d.provider.InProcessConn()
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	d.dials++
	first := d.dials == 1
	d.mu.Unlock()
	if !first {
		d.onReconnect()
	}
	c := &dialedConn{Conn: inner, d: d}
	go c.pump()
	return c, nil
}

// dialedConn buffers incoming data so that a paused client never blocks the server, which would
// stall other clients.
type dialedConn struct {
	net.Conn
	d *dialer

	// Guarded by the dialer's mutex.
	read   []byte // buffered data
	err    error  // returned once read is drained
	closed bool
}

func (c *dialedConn) pump() {
	buf := make([]byte, 32<<10)
	for {
		n, err := c.Conn.Read(buf)
		c.d.mu.Lock()
		c.read = append(c.read, buf[:n]...)
		c.err = err
		c.d.cond.Broadcast()
		c.d.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (c *dialedConn) Read(b []byte) (int, error) {
	c.d.mu.Lock()
	defer c.d.mu.Unlock()
	for !c.closed && (c.d.blocked || len(c.read) == 0 && c.err == nil) {
		c.d.cond.Wait()
	}
	switch {
	case c.closed:
		return 0, net.ErrClosed
	case len(c.read) == 0:
		return 0, c.err
	}
	n := copy(b, c.read)
	c.read = c.read[n:]
	return n, nil
}

func (c *dialedConn) Write(b []byte) (int, error) {
	c.d.mu.Lock()
	for !c.closed && c.d.blocked {
		c.d.cond.Wait()
	}
	c.d.mu.Unlock()
	return c.Conn.Write(b)
}

func (c *dialedConn) Close() error {
	c.d.mu.Lock()
	c.closed = true
	c.d.cond.Broadcast()
	c.d.mu.Unlock()
	return c.Conn.Close()
}
