package coorddtest

import (
	"time"

	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/pkg/client"
)

// electionTimeout is the duration of the election in [Server.Failover], and the election timeout
// that the service is configured with.
const electionTimeout = 300 * time.Millisecond

// DropReply drops the responses to the next n requests that satisfy all matches. Without matches it
// applies to every request, including renewals. The service still executes the requests, and the
// clients retry after their attempt timeout, initially 250 ms. The server advances virtual time
// automatically until they have retried.
func (s *Server) DropReply(n int, matches ...Match) {
	s.relay.add(&rule{remaining: n, matches: matches, drop: true})
}

// DuplicateRequest delivers each of the next n requests that satisfy all matches twice. The client
// receives both responses.
func (s *Server) DuplicateRequest(n int, matches ...Match) {
	s.relay.add(&rule{remaining: n, matches: matches, duplicate: true})
}

// Pause freezes a client created by [Server.Client], as SIGSTOP freezes a process. Until wake is
// called, the client's clock stops and the client neither sends nor receives messages. The test's
// goroutines keep running, and their calls see the client's stale state.
//
// Calling wake moves the client's clock to the current time, fires its overdue timers and delivers
// its messages. wake returns after the client has processed them. Calling it again has no effect.
func (s *Server) Pause(c *client.Client) (wake func()) {
	g := s.stateOf(c)
	if g == nil {
		s.fail("failed to pause client: not created by this server")
		return func() {}
	}
	s.advanceMu.Lock()
	defer s.advanceMu.Unlock()
	s.settle()
	g.clock.pause()
	g.dialer.setBlocked(true)
	return func() {
		s.advanceMu.Lock()
		defer s.advanceMu.Unlock()
		g.resume()
		s.settle()
	}
}

func (g *clientState) resume() {
	g.clock.resume()
	g.dialer.setBlocked(false)
}

// PauseClient pauses a client, advances time by d for the cluster and the other clients, and then
// wakes the client.
func (s *Server) PauseClient(c *client.Client, d time.Duration) {
	wake := s.Pause(c)
	s.Advance(d)
	wake()
}

// ExpireSession partitions a session from the service until its lease expires, and then lets its
// client observe the expiry. Time advances by up to the session's TTL. Other sessions, including
// those of the same client, are still renewed.
func (s *Server) ExpireSession(session uint64) { s.expire(session) }

// ExpireClient is like [Server.ExpireSession] for all sessions of a client created by
// [Server.Client].
func (s *Server) ExpireClient(c *client.Client) {
	g := s.stateOf(c)
	if g == nil {
		s.fail("failed to expire client: not created by this server")
		return
	}
	s.expire(s.relay.sessionsOf(g.name)...)
}

func (s *Server) expire(sessions ...uint64) {
	s.advanceMu.Lock()
	defer s.advanceMu.Unlock()
	s.settle()
	s.relay.setPartitioned(true, sessions)
	defer s.settle()
	defer s.relay.setPartitioned(false, sessions)
	s.advance(longestTTL, func() bool {
		gone := true
		s.node.inspect(func() {
			for _, id := range sessions {
				gone = gone && !s.node.sm.Machine().Live().HasSession(id)
			}
		})
		return gone
	})
}

// longestTTL is longer than the maximum session TTL.
const longestTTL = verb.MaxTTL + time.Second

func (r *relay) setPartitioned(partitioned bool, sessions []uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range sessions {
		if partitioned {
			r.partitioned[id] = true
		} else {
			delete(r.partitioned, id)
		}
	}
}

// Failover simulates a leader crash followed by an election. In-flight requests are lost, the
// service is briefly unavailable, and the new leader extends all sessions. Time advances by the
// duration of the election plus the time that the clients need to find the new leader.
func (s *Server) Failover() { s.Outage(electionTimeout) }

// Outage is like [Server.Failover], but the cluster has no leader for d. During the outage the
// cluster serves no requests and expires nothing, while the clients' clocks keep running.
func (s *Server) Outage(d time.Duration) {
	s.advanceMu.Lock()
	defer s.advanceMu.Unlock()
	s.settle()
	s.node.stepDown()
	if err := s.await("the leader to step down", func() bool { return !s.svc.Serving() }); err != nil {
		s.fail("%v", err)
		return
	}
	s.relay.discardInFlight()
	s.advance(d, nil)
	s.relay.discardInFlight()
	s.node.elect()
	if err := s.await("a new leader", s.svc.Serving); err != nil {
		s.fail("%v", err)
		return
	}
	s.advance(retryTime, func() bool { return s.waiting() == 0 })
}

// waiting returns the number of pending requests from clients that are not paused.
func (s *Server) waiting() (n int) {
	for _, g := range s.allClients() {
		if !g.isPaused() {
			n += s.relay.open(g.name)
		}
	}
	return n
}

func (g *clientState) isPaused() bool {
	g.clock.t.mu.Lock()
	defer g.clock.t.mu.Unlock()
	return g.clock.paused
}

// Queued returns the number of waiters for a lock, semaphore or election.
func (s *Server) Queued(name string) (n int) {
	s.node.inspect(func() {
		if l, ok := s.node.sm.Machine().Live().Lock(s.cfg.namespace, name); ok {
			n = int(l.Waiting)
		}
	})
	return n
}

// AwaitQueued blocks, in real time, until the named lock has exactly n waiters. Use it to wait for
// the test's goroutines to join the queue.
func (s *Server) AwaitQueued(name string, n int) {
	if err := s.await("the queue length", func() bool { return s.Queued(name) == n }); err != nil {
		s.fail("got %d waiters for %q, want %d: %v", s.Queued(name), name, n, err)
	}
}
