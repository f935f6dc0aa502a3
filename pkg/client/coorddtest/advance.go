package coorddtest

import (
	"fmt"
	"runtime"
	"time"
)

const (
	// idleRounds is the number of consecutive polls without activity after which the system counts
	// as idle.
	idleRounds = 3
	// settleTimeout bounds the wait for clients that have pending work.
	settleTimeout = 30 * time.Second
	// retryTime is how much virtual time a client gets to retry a request whose response was
	// dropped.
	retryTime = 5 * time.Second
)

// Now returns the virtual time since the server started, as seen by the cluster and by all clients
// that are not paused.
func (s *Server) Now() time.Duration { return s.time.read() }

// Advance moves virtual time forward by d for the cluster and all clients that are not paused. It
// returns after everything due by then has happened: renewals have completed, waits and sessions
// have expired, the contexts of lost locks are canceled, and the next waiters are notified. Advance
// stops at each deadline on the way, so every event happens at its scheduled time. The test's own
// goroutines that Advance unblocks may not have run yet.
func (s *Server) Advance(d time.Duration) {
	s.advanceMu.Lock()
	defer s.advanceMu.Unlock()
	s.advance(d, nil)
}

// advance moves time forward by d, or until the optional function done returns true. The caller
// must hold s.advanceMu.
func (s *Server) advance(d time.Duration, done func() bool) {
	s.settle()
	until := s.time.read() + max(d, 0)
	for done == nil || !done() {
		at, found := s.time.next(until)
		if due, ok := s.node.nextDue(at); ok {
			at, found = due, true
		}
		s.time.moveTo(at)
		s.svc.TimePassed()
		s.settle()
		if !found {
			return
		}
	}
}

// settle blocks until the service and all clients are idle.
func (s *Server) settle() {
	limit := time.Now().Add(settleTimeout)
	idle, last := 0, uint64(0)
	for idle < idleRounds {
		if err := s.relay.barrier(s.cfg.namespace); err != nil {
			return // the server is shutting down
		}
		for range 4 {
			runtime.Gosched()
		}
		now, pending := s.activity(), s.pendingWork()
		if now == last && pending == "" {
			idle++
			continue
		}
		idle, last = 0, now
		if pending == "" {
			continue
		}
		if time.Now().After(limit) {
			s.fail("not idle after %v: %s", settleTimeout, pending)
			return
		}
		time.Sleep(20 * time.Microsecond)
	}
}

// activity returns a counter that increases with every message, applied entry and timer change.
func (s *Server) activity() uint64 {
	applied, _ := s.node.applied()
	s.time.mu.Lock()
	defer s.time.mu.Unlock()
	return s.relay.traffic() + applied + s.time.changes
}

// pendingWork returns a description, or "" if no work is known.
func (s *Server) pendingWork() string {
	s.time.poll()
	if _, more := s.node.applied(); more {
		return "entries are waiting to be applied"
	}
	if s.svc.Serving() {
		if n := s.relay.inFlight(); n > 0 {
			return fmt.Sprintf("%d requests are in flight", n)
		}
		if s.node.expiryOverdue() {
			return "an expiry is overdue"
		}
	}
	for _, g := range s.allClients() {
		if pending := s.time.pendingWork(g.clock, s.relay.messages(g.name)); pending != "" {
			return "client " + g.name + ": " + pending
		}
	}
	return ""
}

// catchUp advances time in the background until the clients have retried all requests whose
// responses were dropped.
func (s *Server) catchUp() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.pending.Go(func() {
		s.advanceMu.Lock()
		defer s.advanceMu.Unlock()
		s.settle()
		if s.relay.unrecovered() == 0 {
			return
		}
		s.advance(retryTime, func() bool { return s.relay.unrecovered() == 0 || s.isClosed() })
		s.relay.forgetDropped()
	})
}

func (s *Server) isClosed() bool {
	select {
	case <-s.stop:
		return true
	default:
		return false
	}
}

// followRealTime advances virtual time in step with real time.
func (s *Server) followRealTime() {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	last := time.Now()
	for {
		select {
		case <-s.stop:
			return
		case now := <-tick.C:
			s.Advance(now.Sub(last))
			last = now
		}
	}
}
