package client

import (
	"runtime"
	"sync/atomic"
	"time"
)

const (
	// firstFailoverTimeout is roughly how long the client stays on a NATS server that delivers no
	// responses. It is longer than an election. After a full pass over the servers, a cluster
	// outage is more likely than a bad server, so the timeout grows 16-fold per pass, up to
	// longestFailoverTimeout, until a response arrives.
	//
	// Doubling the timeout after each server would spend two thirds of the default session TTL on
	// three bad servers. Only doubling it after each pass would let clients overload the servers
	// during an outage.
	firstFailoverTimeout, longestFailoverTimeout = time.Second, time.Minute
)

// failover tracks whether the current NATS server can reach a leader. A server can be up while its
// node is isolated by the network or rejected by the other members. A client that stayed on such a
// server would lose its session and locks even though the cluster is available.
type failover struct {
	// leaveAt is when to switch servers, on the client's clock. It is 0 unless the last attempt
	// failed.
	leaveAt        atomic.Int64
	lastResponse   atomic.Int64  // time of the last response, on the same clock
	moves          atomic.Int64  // server switches since the last response
	typicalLatency atomic.Int64  // moving average of the response time
	reconnects     atomic.Uint64 // the count of nats.go when it was last checked
}

// timeout returns how long to stay on the next server, given the number of servers.
func (d *failover) timeout(servers int) time.Duration {
	rounds := d.moves.Load() / int64(max(servers, 1))
	return min(firstFailoverTimeout<<min(4*rounds, 8), longestFailoverTimeout)
}

// recordResponse records a response from a coordd node to an attempt sent at the given time.
func (w *wire) recordResponse(sent instant) {
	w.responded.Store(true)
	w.leaderless.Store(false)
	w.recordServerResponse()
	now := int64(w.clock.Now().Mono)
	took, usual := now-int64(sent.Mono), w.failover.typicalLatency.Load()
	if usual == 0 {
		usual = took
	}
	w.failover.typicalLatency.Store(usual + (took-usual)/4)
	w.failover.lastResponse.Store(now)
	if w.failover.leaveAt.Load() != 0 || w.failover.moves.Load() != 0 {
		w.failover.leaveAt.Store(0)
		w.failover.moves.Store(0)
	}
}

// recordReconnects gives the current server a full failover timeout if the connection is new.
func (w *wire) recordReconnects() {
	if n := w.nc.Stats().Reconnects; w.failover.reconnects.Load() != n {
		w.failover.lastResponse.Store(int64(w.clock.Now().Mono))
		w.failover.leaveAt.Store(0)
		w.failover.reconnects.Store(n)
	}
}

// recordFailure records that an attempt sent at the given time found no leader or timed out. It
// switches servers once failures have lasted for the failover timeout, unless the request can stay.
func (w *wire) recordFailure(sent instant, canStay bool) {
	// IsConnected blocks during a reconnect attempt. If that attempt succeeds, the failure belongs to
	// the previous connection.
	if !w.own || !w.nc.IsConnected() {
		return
	}
	w.recordReconnects()
	d, servers := &w.failover, len(w.nc.Servers())
	// Measure from the latest response if another request has succeeded in the meantime.
	since := max(sent.Mono, time.Duration(d.lastResponse.Load()))
	// Add jitter so that a server's clients do not all disconnect simultaneously.
	d.leaveAt.CompareAndSwap(0, int64(since+jitter(d.timeout(servers))))
	at := d.leaveAt.Load()
	late := w.clock.Now().Mono - time.Duration(at)
	if at == 0 || late < 0 || canStay || servers < 2 || w.serverIsOnlySlow(calmTime) || w.starved(firstFailoverTimeout+late) || !d.leaveAt.CompareAndSwap(at, 0) {
		return
	}
	d.moves.Add(1)
	w.log.Info("no leader reachable through this NATS server; trying another server", "server", w.nc.ConnectedUrlRedacted())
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
	return at != nil && w.gate.failingClients() > fewClients && within(at, d)
}
