package client

import (
	"sync"
	"time"

	"github.com/coordd/coordd/internal/session"
)

// failover applies the rules of session.Failover to a connection. nats.go holds its lock while it
// selects a server, so the holder of mu must not call the connection.
type failover struct {
	mu         sync.Mutex
	rules      session.Failover
	reconnects uint64 // the count of nats.go when it was last checked
}

// snapshot returns a copy of the current state.
func (f *failover) snapshot() *session.Failover {
	f.mu.Lock()
	defer f.mu.Unlock()
	rules := f.rules
	return &rules
}

// latency returns the typical response time.
func (f *failover) latency() time.Duration { return f.snapshot().Latency() }

// assumedServers is the size of a cluster that has one address, such as a load balancer's. A new
// connection can reach another server there.
const assumedServers = 3

// situation returns the input of a decision for a request. renewal is nil unless the request is a
// renewal.
func (cn *conn) situation(renewal *pendingRenewal) session.FailoverInput {
	servers := len(cn.nc.Servers()) // blocks during a reconnect attempt, so read the lease afterward
	if servers == 1 && cn.nc.ConnectedClusterName() != "" {
		servers = assumedServers
	}
	return session.FailoverInput{Servers: servers, Renewal: renewal.state()}
}

// recordResponse records a response from a coordd node to an attempt sent at the given time.
func (cn *conn) recordResponse(sent instant) {
	cn.responded.Store(true)
	cn.leaderless.Store(false)
	now := cn.clock.Now().Mono
	cn.failover.mu.Lock()
	defer cn.failover.mu.Unlock()
	cn.failover.rules.Responded(sent.Mono, now)
}

// recordReconnects gives the current server a full failover timeout if the connection is new.
func (cn *conn) recordReconnects() {
	n := cn.nc.Stats().Reconnects
	now := cn.clock.Now().Mono
	f := &cn.failover
	f.mu.Lock()
	defer f.mu.Unlock()
	if n > f.reconnects {
		f.reconnects = n
		f.rules.Connected(now)
	}
}

// recordFailure records that an attempt sent at the given time found no leader or timed out, and
// switches servers if the failures have lasted too long. wait is the timeout of the next attempt.
func (cn *conn) recordFailure(sent instant, wait time.Duration, renewal *pendingRenewal) {
	// IsConnected blocks during a reconnect attempt. If that attempt succeeds, the failure belongs to
	// the previous connection.
	if !cn.owned || !cn.nc.IsConnected() {
		return
	}
	cn.recordReconnects()
	cn.affinity.pool.restore(cn.nc)
	s := cn.situation(renewal)
	now := cn.clock.Now().Mono
	f := &cn.failover
	f.mu.Lock()
	f.rules.Failed(sent.Mono, s.Servers, jitter)
	leave := f.rules.ShouldLeave(now, wait, s)
	if leave {
		f.rules.Leave(now)
	}
	f.mu.Unlock()
	if leave {
		cn.switchServer("no leader reachable through this NATS server; trying another server")
	}
}

// leaveHungServer switches servers after a failed health check.
func (cn *conn) leaveHungServer() {
	now := cn.clock.Now().Mono
	cn.failover.mu.Lock()
	cn.failover.rules.Leave(now)
	cn.failover.mu.Unlock()
	cn.switchServer("NATS server is not responding; trying another server")
}

func (cn *conn) switchServer(message string) {
	cn.log.Info(message, "server", cn.nc.ConnectedUrlRedacted())
	if err := cn.nc.ForceReconnect(); err != nil {
		cn.log.Debug("failed to reconnect", "error", err)
	}
}
