//go:build integration

package client

import (
	"net"
	"strings"
	"testing"
	"time"
)

// farAway starts a proxy that delays traffic in both directions, and returns its address.
func farAway(t *testing.T, to string, way time.Duration) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				return
			}
			go carry(near, far, way)
			go carry(far, near, way)
		}
	}()
	return l.Addr().String()
}

func carry(from, to net.Conn, way time.Duration) {
	type piece struct {
		due  time.Time
		data []byte
	}
	pieces := make(chan piece, 1024)
	go func() {
		defer close(pieces)
		for {
			buf := make([]byte, 4096)
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			pieces <- piece{time.Now().Add(way), buf[:n]}
		}
	}()
	defer from.Close()
	defer to.Close()
	for p := range pieces {
		time.Sleep(time.Until(p.due))
		if _, err := to.Write(p.data); err != nil {
			return
		}
	}
}

// A distant server must not be mistaken for a hung one.
func TestFailoverKeepsDistantServer(t *testing.T) {
	t.Parallel()
	r := newTCPRig(t)
	c, err := Connect(t.Context(), "nats://"+farAway(t, strings.TrimPrefix(r.URL(), "nats://"), 200*time.Millisecond), WithTimeout(time.Minute))
	check(t, err)
	defer c.Close()
	inspectLock(t, c, "x") // lets the client measure the latency
	before := c.conn.nc().Stats().Reconnects
	for range 5 {
		inspectLock(t, c, "x")
	}
	// Tolerate one reconnect on a loaded host.
	if n := c.conn.nc().Stats().Reconnects - before; n > 1 {
		t.Errorf("got %d reconnects, want at most 1", n)
	}
}
