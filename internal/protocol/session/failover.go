package session

import "time"

const (
	// firstFailoverTimeout is roughly how long the client stays on a NATS server that delivers no
	// responses. The timeout is longer than an election. After a full pass over the servers, a
	// cluster outage is more likely than a bad server, so the timeout grows 16-fold per pass, up to
	// longestFailoverTimeout, until a response arrives. A pending renewal shortens the timeout.
	//
	// Doubling the timeout after each server would spend two thirds of the default session TTL on
	// three bad servers. Only doubling it after each pass would let clients overload the servers
	// during an outage.
	firstFailoverTimeout, longestFailoverTimeout = time.Second, time.Minute
	// minServerTime is the time that a server gets at the end of a lease. A healthy server needs less
	// for a handshake or a renewal.
	minServerTime = renewalTimeout

	// HealthTimeout is how long the client waits for a PONG from a server that appears to be hung.
	// The timeout doubles with each server switch since the last response, up to
	// LongestHealthTimeout, because on an overloaded host every server may be slow.
	HealthTimeout, LongestHealthTimeout = 250 * time.Millisecond, 2 * time.Second
	// renewalHealthTimeout replaces HealthTimeout for a renewal with enough lease left. The client
	// then leaves a hung server two seconds after the first attempt.
	renewalHealthTimeout = 1500 * time.Millisecond
)

// FailoverInput is the input of a failover decision.
type FailoverInput struct {
	Servers int     // known servers; one server may count twice, under two addresses
	Crowd   bool    // many clients of the process are retrying
	Renewal Renewal // zero unless a lease depends on the decision
}

// Failover decides when a client leaves its NATS server. A server can be up while its node is
// isolated by the network or rejected by the other members. A client that stayed on such a server
// would lose its locks even though the cluster is available.
//
// All times are on the client's monotonic clock. The zero value is ready to use.
type Failover struct {
	latency  time.Duration // moving average of the response time
	switches int           // server switches since the last response
	// since is the time of the last response or connection, or the start of the current failures.
	since time.Duration
	// timeout is how long the failures may last, or 0 unless the last attempt failed.
	timeout time.Duration

	// For Probe.
	responses   int // up to steadyResponses
	respondedAt time.Duration
	nextProbe   time.Duration // earliest time of the next probe
}

// Latency returns the typical response time.
func (f *Failover) Latency() time.Duration { return f.latency }

// Responded records a leader's response to an attempt that was sent at the given time.
func (f *Failover) Responded(sent, now time.Duration) {
	if f.latency == 0 {
		f.latency = now - sent
	}
	f.latency += (now - sent - f.latency) / 4
	f.switches = 0
	f.responses = min(f.responses+1, steadyResponses)
	f.respondedAt = now
	if probed := f.nextProbe - probeSpacing; now < probed+ProbeTimeout {
		f.nextProbe = 0 // the probe has cost only a ping
	}
	f.Connected(now)
}

// Connected gives the server of a new connection a full timeout.
func (f *Failover) Connected(now time.Duration) {
	f.since = now
	f.timeout = 0
}

// Failed records that an attempt found no leader or timed out. jitter randomizes a duration, so
// that a server's clients do not all disconnect simultaneously.
func (f *Failover) Failed(sent time.Duration, servers int, jitter func(time.Duration) time.Duration) {
	if f.timeout != 0 {
		return
	}
	passes := f.switches / max(servers, 1)
	f.timeout = jitter(min(firstFailoverTimeout<<min(4*passes, 8), longestFailoverTimeout))
	// Measure from the latest response if another request has succeeded in the meantime.
	f.since = max(f.since, sent)
}

// ShouldLeave reports whether the failures have lasted long enough to switch servers, and by how
// much they exceed that time. wait is the timeout of the request's next attempt.
func (f *Failover) ShouldLeave(now, wait time.Duration, s FailoverInput) (late time.Duration, leave bool) {
	if f.timeout == 0 || s.Servers < 2 || s.Renewal.CanStay(wait, s.Servers) {
		return 0, false
	}
	late = now - f.since - f.Limit(f.timeout, s)
	return late, late >= 0
}

// Leave records a switch to another server.
func (f *Failover) Leave(now time.Duration) {
	f.switches++
	f.Connected(now)
}

// Limit shortens a wait for one server to that server's share of the remaining lease. The share
// leaves time to try every other server, and then the first one again.
//
// The lower bound keeps the end of a lease from causing a reconnect storm. The bound is higher
// where responses are slow, and in a crowd.
func (f *Failover) Limit(wait time.Duration, s FailoverInput) time.Duration {
	if s.Renewal.Left <= 0 {
		return wait
	}
	least := max(minServerTime, min(2*f.latency, firstFailoverTimeout))
	if s.Crowd {
		least = firstFailoverTimeout
	}
	share := s.Renewal.Left / time.Duration(s.Servers+1)
	return min(wait, max(share, least))
}

// HealthTimeout returns how long to wait for the server's PONG after an attempt has timed out.
func (f *Failover) HealthTimeout(s FailoverInput) time.Duration {
	timeout := max(HealthTimeout<<min(f.switches, 8), 2*f.latency)
	if s.Renewal.CanStay(renewalHealthTimeout, s.Servers) {
		timeout = max(timeout, renewalHealthTimeout)
	}
	return min(timeout, LongestHealthTimeout)
}
