package client

import (
	"runtime"
	"sync"
	"sync/atomic"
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

// situation returns the input of a decision for a request. renewal is nil unless the request is a
// renewal.
func (w *wire) situation(renewal *pendingRenewal) session.Situation {
	servers := len(w.nc.Servers()) // blocks during a reconnect attempt, so read the lease afterward
	return session.Situation{Servers: servers, Crowd: w.inFailingCrowd(), Renewal: renewal.state()}
}

// recordResponse records a response from a coordd node to an attempt sent at the given time.
func (w *wire) recordResponse(sent instant) {
	w.responded.Store(true)
	w.leaderless.Store(false)
	w.recordServerResponse()
	now := w.clock.Now().Mono
	w.failover.mu.Lock()
	defer w.failover.mu.Unlock()
	w.failover.rules.Responded(sent.Mono, now)
}

// recordReconnects gives the current server a full failover timeout if the connection is new.
func (w *wire) recordReconnects() {
	n := w.nc.Stats().Reconnects
	now := w.clock.Now().Mono
	f := &w.failover
	f.mu.Lock()
	defer f.mu.Unlock()
	if n > f.reconnects {
		f.reconnects = n
		f.rules.Connected(now)
	}
}

// recordFailure records that an attempt sent at the given time found no leader or timed out, and
// switches servers if the failures have lasted too long. wait is the timeout of the next attempt.
func (w *wire) recordFailure(sent instant, wait time.Duration, renewal *pendingRenewal) {
	// IsConnected blocks during a reconnect attempt. If that attempt succeeds, the failure belongs to
	// the previous connection.
	if !w.own || !w.nc.IsConnected() {
		return
	}
	w.recordReconnects()
	s := w.situation(renewal)
	now := w.clock.Now().Mono
	f := &w.failover
	f.mu.Lock()
	f.rules.Failed(sent.Mono, s.Servers, jitter)
	late, leave := f.rules.ShouldLeave(now, wait, s)
	f.mu.Unlock()
	if !leave || w.serverIsOnlySlow(calmTime) || w.starved(time.Second+late) {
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
		w.switchServer("no leader reachable through this NATS server; trying another server")
	}
}

// leaveHungServer switches servers after a failed health check.
func (w *wire) leaveHungServer() {
	now := w.clock.Now().Mono
	w.failover.mu.Lock()
	w.failover.rules.Leave(now)
	w.failover.mu.Unlock()
	w.switchServer("NATS server is not responding; trying another server")
}

func (w *wire) switchServer(message string) {
	w.log.Info(message, "server", w.nc.ConnectedUrlRedacted())
	if err := w.nc.ForceReconnect(); err != nil {
		w.log.Debug("failed to reconnect", "error", err)
	}
}

// schedulerPasses is roughly how often a request and its response wait for the Go scheduler, with a
// margin for variance.
const schedulerPasses = 10

// starved reports whether this process is so short of CPU that it may have caused the given wait
// itself. The scheduler runs a goroutine whose timer has fired before those with network input, so
// a starved process times out on responses that it has already received. Reconnecting would discard
// them and cost more CPU. Yielding measures the run queue, and lets the connection's reader run.
func (w *wire) starved(waited time.Duration) bool {
	began := w.clock.Now().Mono
	runtime.Gosched()
	return (w.clock.Now().Mono-began)*schedulerPasses > waited
}

// recordServerResponse tells a crowd that the current server reaches a leader.
func (w *wire) recordServerResponse() {
	if at := w.serverResponded.Load(); at != nil && w.gate.crowded() {
		at.Store(time.Now().UnixNano())
	}
}

// recordServer selects the gate's entry for the current server.
func (w *wire) recordServer() {
	at, _ := w.gate.respondedAt.LoadOrStore(w.nc.ConnectedUrlRedacted(), new(atomic.Int64))
	w.serverResponded.Store(at.(*atomic.Int64))
}

// serverIsOnlySlow reports whether a crowd of clients is retrying although the current server has
// delivered a response to one of them within d. The cluster is then overloaded, and a health check
// or a switch would add to its load.
func (w *wire) serverIsOnlySlow(d time.Duration) bool {
	at := w.serverResponded.Load()
	return at != nil && w.inFailingCrowd() && within(at, d)
}

// inFailingCrowd reports whether many clients of this process are retrying.
func (w *wire) inFailingCrowd() bool { return w.gate.failingClients() > fewClients }
