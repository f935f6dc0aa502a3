package session

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client/lease"
)

const (
	defaultTTL   = 15 * time.Second
	writesResume = 5 * time.Second
	// The model's latencies. A renewal includes the leader's batching delay.
	rejectTime, handshakeTime, renewalTime = 2 * time.Millisecond, 50 * time.Millisecond, 120 * time.Millisecond
)

// serverState is the behavior of a NATS server in the model.
type serverState string

const (
	healthy  serverState = "healthy"  // reaches the leader, once there is one
	isolated serverState = "isolated" // reports "no responders"
	silent   serverState = "silent"   // responds to pings, but its routes drop requests
	hung     serverState = "hung"     // is frozen, or the network drops all of its packets
	dead     serverState = "dead"     // refuses connections
)

// outage is a failure that starts at time 0, when a holder has the least lease left.
type outage struct {
	servers  []serverState // in the client's order; the client starts on the first
	election time.Duration // time until a leader serves
	// silentElection is true if healthy servers still route requests to the old leader.
	silentElection bool
	moves          int           // server switches that other requests have caused before
	dialTimeout    time.Duration // configured
	singleURL      bool          // the client has discovered all servers but the first
	crowd          bool
}

// holder drives the rules in the same order as the Go client, for one renewal.
type holder struct {
	outage
	rnd       *rand.Rand
	failover  Failover
	reconnect Reconnect
	names     []string
	server    int
	now, end  time.Duration
	dials     int
}

func newHolder(o outage, rnd *rand.Rand) *holder {
	h := &holder{outage: o, rnd: rnd, failover: Failover{latency: renewalTime, switches: o.moves}}
	h.end = lease.NewTerm(lease.Instant{}, lease.Instant{}, 0, int64(defaultTTL), lease.Drift).Budget - defaultTTL/3
	for i := range o.servers {
		h.names = append(h.names, strconv.Itoa(i))
	}
	if o.singleURL {
		h.reconnect.Single = h.names[0]
	}
	h.reconnect.Connected(h.names[0])
	return h
}

func (h *holder) jitter(d time.Duration) time.Duration {
	return d/2 + time.Duration(h.rnd.Int64N(int64(d)))
}

func (h *holder) situation() FailoverInput {
	r := Renewal{TTL: defaultTTL, Elapsed: h.now, Left: max(h.end-h.now, 0)}
	return FailoverInput{Servers: len(h.servers), Crowd: h.crowd, Renewal: r}
}

// renew reports whether a response arrives before the lease ends.
func (h *holder) renew() bool {
	retry := NewRetry(RenewalTimeout(defaultTTL))
	for h.now < h.end {
		sent, state := h.now, h.servers[h.server]
		if state == healthy && h.now >= h.election {
			return h.now+renewalTime < h.end
		}
		switch {
		case state == dead:
			h.dial()
		case state == isolated || state == healthy && !h.silentElection:
			h.now += rejectTime
			if !h.failed(sent, retry.Wait) {
				h.now += h.jitter(max(retry.NoLeader(rejectTime), h.situation().Renewal.Backoff()))
			}
		default:
			// The model omits the health check, which can only leave a hung server sooner.
			h.now += h.failover.Limit(retry.Wait, h.situation())
			retry.TimedOut()
			retry.Wait = max(retry.Wait, h.situation().Renewal.Timeout())
			h.failed(sent, retry.Wait)
		}
	}
	return false
}

// failed handles a failed attempt, and reports whether the client has switched servers.
func (h *holder) failed(sent, wait time.Duration) bool {
	h.failover.Failed(sent, len(h.servers), h.jitter)
	_, leave := h.failover.ShouldLeave(h.now, wait, h.situation())
	if leave {
		h.failover.Leave(h.now)
		h.dial()
	}
	return leave
}

func (h *holder) dial() {
	for h.now < h.end {
		h.dials++
		h.server = h.reconnect.Next(h.names, h.now)
		timeout := h.reconnect.Dial(h.names[h.server], h.now, h.dialTimeout, &h.failover, h.situation())
		switch h.servers[h.server] {
		case hung:
			h.now += timeout
		case dead:
			h.now += rejectTime
		default:
			h.now += handshakeTime
			h.reconnect.Connected(h.names[h.server])
			h.failover.Connected(h.now)
			return
		}
	}
}

// minorities returns every list of n servers in which at most bad servers have failed.
func minorities(n, bad int) [][]serverState {
	if n == 0 {
		return [][]serverState{nil}
	}
	var all [][]serverState
	for _, rest := range minorities(n-1, bad) {
		all = append(all, append(slices.Clone(rest), healthy))
	}
	if bad == 0 {
		return all
	}
	for _, rest := range minorities(n-1, bad-1) {
		for _, state := range []serverState{isolated, silent, hung, dead} {
			all = append(all, append(slices.Clone(rest), state))
		}
	}
	return all
}

// checkHolders checks that holders survive the failure of the given servers with every election
// time up to longest.
func checkHolders(t *testing.T, servers []serverState, longest time.Duration, rnd *rand.Rand) {
	t.Helper()
	for election := time.Duration(0); election <= longest; election += 100 * time.Millisecond {
		for variant := range 8 {
			o := outage{servers: servers, election: election, silentElection: variant&1 != 0, dialTimeout: time.Second}
			if variant&2 != 0 {
				o.moves = len(servers) // the client is busy, and has tried every server
			}
			if variant&4 != 0 {
				o.dialTimeout = 8 * time.Second // Connect had to wait for the cluster
			}
			if h := newHolder(o, rnd); !h.renew() {
				t.Fatalf("the renewal failed after %d reconnect attempts, want a response within %v: %+v", h.dials, h.end, o)
			}
		}
	}
}

// A holder with the default TTL keeps its lock if a minority of the servers fails and writes
// resume within the bound of docs/guarantees.md.
func TestHolderKeepsLockWhileQuorumIsHealthy(t *testing.T) {
	// A sixth or fourth address is that of a load balancer, which may lead to a failed server.
	for _, n := range []int{3, 4, 5, 6} {
		t.Run(fmt.Sprint(n, " addresses"), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(1, uint64(n)))
			for _, servers := range minorities(n, n/2) {
				checkHolders(t, servers, writesResume, rnd)
			}
		})
	}
}

// The returns to a single URL must leave time for the discovered servers.
func TestHolderWithSingleURLKeepsLock(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for _, n := range []int{3, 4, 5} {
		for _, servers := range minorities(n, n/2) {
			for election := time.Duration(0); election <= writesResume; election += 100 * time.Millisecond {
				for _, silent := range []bool{false, true} {
					o := outage{servers: servers, election: election, silentElection: silent, dialTimeout: time.Second, singleURL: true}
					if h := newHolder(o, rnd); !h.renew() {
						t.Fatalf("the renewal failed after %d reconnect attempts, want a response within %v: %+v", h.dials, h.end, o)
					}
				}
			}
		}
	}
}

// A leader that has lost its routes is reachable only through its own server.
func TestHolderFindsOnlyServerThatReachesLeader(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for _, n := range []int{3, 5} {
		for _, others := range []serverState{isolated, silent} {
			for leader := range n {
				servers := slices.Repeat([]serverState{others}, n)
				servers[leader] = healthy
				checkHolders(t, servers, 2*time.Second, rnd)
			}
		}
	}
}

// An overloaded cluster looks like an outage, and every handshake adds to its load.
func TestHolderReconnectsRarelyDuringOutage(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	for _, tc := range []struct {
		servers int
		crowd   bool
		lasts   time.Duration
		most    int
	}{
		{servers: 3, crowd: true, lasts: 2 * time.Second, most: 0},
		{servers: 3, crowd: true, lasts: time.Hour, most: 6},
		{servers: 3, lasts: 2 * time.Second, most: 0},
		{servers: 3, lasts: time.Hour, most: 8},
		{servers: 5, lasts: time.Hour, most: 12},
	} {
		for i := range 1000 {
			o := outage{servers: slices.Repeat([]serverState{healthy}, tc.servers), election: tc.lasts, silentElection: i%2 == 0,
				dialTimeout: time.Second, crowd: tc.crowd}
			h := newHolder(o, rnd)
			h.renew()
			if h.dials > tc.most {
				t.Fatalf("the client reconnected %d times, want at most %d: %+v", h.dials, tc.most, o)
			}
		}
	}
}
