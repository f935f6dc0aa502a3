package session

import (
	"slices"
	"time"
)

const (
	// longestDial caps the growth of the timeout of a reconnect attempt. The cap leaves time for
	// another attempt within the default lease.
	longestDial = 4 * time.Second
	// rememberedServers bounds the history of a client whose servers keep changing their addresses.
	rememberedServers = 64
	// maxSkips is how many consecutive reconnects skip the discovered servers if all are silent.
	maxSkips = 3
)

// Reconnect selects the server and the timeout of each reconnect attempt. The zero value is ready
// to use.
type Reconnect struct {
	// Single is the only configured server, if there is only one. It may be a load balancer, behind
	// which a firewall hides the discovered servers.
	Single string

	silent   []string // discovered servers whose last attempt timed out
	skips    int
	tried    []string      // least recently tried first
	attempts int           // since the last connection
	timeouts int           // attempts that timed out since the last connection
	deadline time.Duration // of the previous attempt
}

// Connected records a connection to a server.
func (r *Reconnect) Connected(server string) {
	r.record(server)
	if server != r.Single {
		r.silent = nil
	}
	r.attempts = 0
	r.timeouts = 0
}

func (r *Reconnect) record(server string) {
	if i := slices.Index(r.tried, server); i >= 0 {
		r.tried = slices.Delete(r.tried, i, i+1)
	}
	if len(r.tried) == rememberedServers {
		r.tried = slices.Delete(r.tried, 0, 1)
	}
	r.tried = append(r.tried, server)
}

// Next returns the index of the least recently tried server, so that the client tries every server
// before it returns to one. servers must not be empty, and may change between calls.
func (r *Reconnect) Next(servers []string, now time.Duration) int {
	if i := slices.Index(servers, r.Single); i >= 0 && r.returnsToSingle(servers, now) {
		return i
	}
	next := 0
	for i, server := range servers {
		if slices.Index(r.tried, server) < slices.Index(r.tried, servers[next]) {
			next = i
		}
	}
	return next
}

// returnsToSingle keeps the timeouts of unreachable discovered servers from using up a lease.
func (r *Reconnect) returnsToSingle(servers []string, now time.Duration) bool {
	if r.attempts > 0 {
		last := r.tried[len(r.tried)-1]
		if now < r.deadline || last == r.Single {
			return false
		}
		r.silent = slices.DeleteFunc(r.silent, func(s string) bool { return s == last || !slices.Contains(servers, s) })
		r.silent = append(r.silent, last)
		return true
	}
	mayRespond := func(s string) bool { return s != r.Single && !slices.Contains(r.silent, s) }
	if slices.ContainsFunc(servers, mayRespond) || r.skips == maxSkips {
		r.skips = 0
		return false
	}
	r.skips++
	return true
}

// FailedPasses returns the number of passes over all servers that have failed, if the next attempt
// starts another pass. Otherwise the result is 0, and the attempt needs no backoff.
func (r *Reconnect) FailedPasses(servers int) int {
	if r.attempts%servers != 0 {
		return 0
	}
	return r.attempts / servers
}

// Dial records an attempt that starts now, and returns its timeout. base is the configured timeout.
//
// The timeout doubles after every second attempt that timed out. With a fixed timeout, clients of
// overloaded servers abandon each handshake before it completes and start another, which sustains
// the overload.
//
// A hung server must not use up a lease, so f limits the timeout. Once half of the servers have
// timed out, the next one is more likely slow than hung, and gets the full timeout.
func (r *Reconnect) Dial(server string, now, base time.Duration, f *Failover, s FailoverInput) time.Duration {
	if r.attempts > 0 && now >= r.deadline {
		r.timeouts++
	}
	timeout := max(base, min(base<<min(r.timeouts/2, 8), longestDial))
	if r.timeouts < s.Servers/2 {
		timeout = f.Limit(timeout, s)
	}
	r.record(server)
	r.attempts++
	r.deadline = now + timeout
	return timeout
}
