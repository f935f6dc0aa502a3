package client

import (
	"slices"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

// reconnectSlot is how long a reconnect attempt counts toward maxDials. The limit keeps a hung
// server from blocking attempts to the others.
const reconnectSlot = 250 * time.Millisecond

// reconnectQueue admits maxDials reconnect attempts of a process at a time, the client with the
// least lease first. If the thousands of clients of a failed server all dialed at once, their
// handshakes would delay the election and time out together.
type reconnectQueue struct {
	mu      sync.Mutex
	active  int
	waiting []*reconnectWaiter // latest deadline first
}

type reconnectWaiter struct {
	deadline time.Time
	admitted chan struct{}
}

// enter waits for a slot until the timeout expires or done is closed. The caller then dials in any
// case, and calls leave afterward.
func (q *reconnectQueue) enter(timeout time.Duration, done <-chan struct{}) (leave func()) {
	w := &reconnectWaiter{deadline: time.Now().Add(timeout), admitted: make(chan struct{})}
	q.mu.Lock()
	i, _ := slices.BinarySearchFunc(q.waiting, w, func(a, b *reconnectWaiter) int {
		return b.deadline.Compare(a.deadline)
	})
	q.waiting = slices.Insert(q.waiting, i, w)
	q.admitLocked()
	q.mu.Unlock()

	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-w.admitted:
		return q.hold()
	case <-timer.C:
	case <-done:
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.Index(q.waiting, w); i >= 0 {
		q.waiting = slices.Delete(q.waiting, i, i+1)
		q.active++
	}
	return q.hold()
}

func (q *reconnectQueue) admitLocked() {
	for n := len(q.waiting); n > 0 && q.active < maxDials; n-- {
		close(q.waiting[n-1].admitted)
		q.waiting = slices.Delete(q.waiting, n-1, n)
		q.active++
	}
}

// hold returns a function that frees a slot before reconnectSlot has passed.
func (q *reconnectQueue) hold() (leave func()) {
	free := sync.OnceFunc(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.active--
		q.admitLocked()
	})
	timer := time.AfterFunc(reconnectSlot, free)
	return func() {
		timer.Stop()
		free()
	}
}

func (q *reconnectQueue) backlogged() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) > 0
}

// awaitReconnect runs before each reconnect attempt. In a process with few clients it never waits.
func (c *Client) awaitReconnect() {
	cn := c.conn
	cn.endReconnect()
	if !cn.limiter.hasManyClients() || !clock.IsRealTime(c.clock) {
		return
	}
	timeout := session.LongestReconnectWait
	c.mu.Lock()
	for s := range c.sessions {
		timeout = min(timeout, session.ReconnectWait(s.ttl, s.lease.remaining()))
	}
	c.mu.Unlock()
	leave := cn.limiter.reconnects.enter(timeout, c.closing)
	cn.leaveQueue.Store(&leave)
}

// endReconnect frees the slot of the last reconnect attempt, if any.
func (cn *conn) endReconnect() {
	if leave := cn.leaveQueue.Swap(nil); leave != nil {
		(*leave)()
	}
}
