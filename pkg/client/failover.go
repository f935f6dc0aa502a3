package client

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/protocol/session"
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
	servers := len(cn.nc().Servers()) // blocks during a reconnect attempt, so read the lease afterward
	if servers == 1 && cn.nc().ConnectedClusterName() != "" {
		servers = assumedServers
	}
	return session.FailoverInput{Servers: servers, Crowd: cn.inFailingCrowd(), Renewal: renewal.state()}
}

// recordResponse records a response from a coordd node to an attempt sent at the given time.
func (cn *conn) recordResponse(sent instant) {
	cn.responded.Store(true)
	cn.leaderless.Store(false)
	cn.recordServerResponse()
	now := cn.clock.Now().Mono
	cn.failover.mu.Lock()
	defer cn.failover.mu.Unlock()
	cn.failover.rules.Responded(sent.Mono, now)
}

// recordReconnects gives the current server a full failover timeout if the connection is new.
func (cn *conn) recordReconnects() {
	n := cn.nc().Stats().Reconnects
	now := cn.clock.Now().Mono
	f := &cn.failover
	f.mu.Lock()
	defer f.mu.Unlock()
	if n != f.reconnects { // a replaced connection counts from 0
		f.reconnects = n
		f.rules.Connected(now)
	}
}

// recordFailure records that an attempt sent at the given time found no leader or timed out, and
// switches servers if the failures have lasted too long. wait is the timeout of the next attempt.
func (cn *conn) recordFailure(sent instant, wait time.Duration, renewal *pendingRenewal) {
	// IsConnected blocks during a reconnect attempt. If that attempt succeeds, the failure belongs to
	// the previous connection.
	if !cn.owned || !cn.nc().IsConnected() {
		return
	}
	cn.recordReconnects()
	cn.affinity.pool.restore(cn.nc())
	s := cn.situation(renewal)
	now := cn.clock.Now().Mono
	f := &cn.failover
	f.mu.Lock()
	f.rules.Failed(sent.Mono, s.Servers, jitter)
	late, leave := f.rules.ShouldLeave(now, wait, s)
	f.mu.Unlock()
	if !leave || cn.serverIsOnlySlow(overloadCooldown) || cn.starved(time.Second+late) {
		return
	}
	// A response may have arrived meanwhile, or another request may have switched servers.
	f.mu.Lock()
	_, leave = f.rules.ShouldLeave(now, wait, s)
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
	cn.log.Info(message, "server", cn.nc().ConnectedUrlRedacted())
	if err := cn.nc().ForceReconnect(); err != nil {
		cn.log.Debug("failed to reconnect", "error", err)
	}
}

// schedulerPasses is roughly how often a request and its response wait for the Go scheduler, with a
// margin for variance.
const schedulerPasses = 10

// starved reports whether this process is so short of CPU that it may have caused the given wait
// itself. The scheduler runs a goroutine whose timer has fired before those with network input, so
// a starved process times out on responses that it has already received. Reconnecting would discard
// them and cost more CPU. Yielding measures the run queue, and lets the connection's reader run.
func (cn *conn) starved(waited time.Duration) bool {
	began := cn.clock.Now().Mono
	runtime.Gosched()
	return (cn.clock.Now().Mono-began)*schedulerPasses > waited
}

// recordServerResponse records that the current server reaches a leader, if the process has many
// clients.
func (cn *conn) recordServerResponse() {
	if at := cn.serverResponded.Load(); at != nil && cn.limiter.hasManyClients() {
		at.Store(time.Now().UnixNano())
	}
}

// recordServer selects the limiter's entry for the current server.
func (cn *conn) recordServer() {
	at, _ := cn.limiter.respondedAt.LoadOrStore(cn.nc().ConnectedUrlRedacted(), new(atomic.Int64))
	cn.serverResponded.Store(at.(*atomic.Int64))
}

// serverIsOnlySlow reports whether a crowd of clients is retrying although the current server has
// delivered a response to one of them within d. The cluster is then overloaded, and a health check
// or a switch would add to its load.
func (cn *conn) serverIsOnlySlow(d time.Duration) bool {
	at := cn.serverResponded.Load()
	return at != nil && cn.inFailingCrowd() && within(at, d)
}

// inFailingCrowd reports whether many clients of this process are retrying.
func (cn *conn) inFailingCrowd() bool { return cn.limiter.failingClients() > fewClients }
