package client

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"math/rand/v2"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/base/dns"
	"github.com/coordd/coordd/internal/protocol/natsconn"
	"github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// A client is busy if it receives busyResponses responses within busySpan. Only busy clients
	// follow the leader. Other clients would not benefit, so they stay spread across the nodes.
	busyResponses, busySpan = 100, 10 * time.Second
	// followDelay is the maximum random delay before following the leader, so that clients do not
	// all switch servers simultaneously.
	followDelay = time.Second
	// firstLeaderCheck is the approximate interval between checks for a new leader. It doubles
	// after each failed attempt to follow, up to longestLeaderCheck.
	firstLeaderCheck, longestLeaderCheck = 10 * time.Second, 10 * time.Minute
)

// leaderAffinity keeps a busy client connected to the leader's NATS server. Through any other
// server, each request and response takes an extra hop, which was measured at a fifth of the
// cluster's CPU time.
type leaderAffinity struct {
	next      atomic.Pointer[string] // scheme and host of the next server; nil selects by rotation
	responses atomic.Int64
	sampledAt atomic.Int64 // client time at which responses was last a multiple of busyResponses
	running   atomic.Bool
	moving    atomic.Bool // reconnecting to the leader's server
	// remote is true if none of the configured servers is local. An advertised local address then
	// points to an unrelated server, which must not receive the user's password.
	remote bool
	// disabled is set if the caller selects servers itself, NATS is external, or the leader's server
	// rejects the client.
	disabled     atomic.Bool
	statusDenied atomic.Bool
	// located is set while requests carry verb.LocateHeader, and receives the name in the response.
	located atomic.Pointer[chan string]

	reconnect reconnector
	pool      serverPool
	client    atomic.Pointer[Client] // nil until Connect returns
}

func newLeaderAffinity(servers []string) *leaderAffinity {
	return &leaderAffinity{remote: !slices.ContainsFunc(servers, func(s string) bool {
		u, err := url.Parse(s)
		return err != nil || isLocalHost(u.Hostname())
	})}
}

// selectServer selects the server for a reconnect attempt. nats.go calls it before each attempt.
func (a *leaderAffinity) selectServer(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
	c := a.client.Load()
	if c != nil {
		c.awaitReconnect()
	}
	candidates := slices.DeleteFunc(slices.Clone(servers), func(s nats.Server) bool {
		return a.remote && isLocalHost(s.URL.Hostname())
	})
	if len(candidates) == 0 {
		candidates = servers
	}
	situation := session.FailoverInput{Servers: len(candidates)}
	rules := new(session.Failover)
	if c != nil {
		situation.Crowd = c.conn.inFailingCrowd()
		situation.Renewal = c.shortestLease()
		rules = c.conn.failover.snapshot()
	}
	if next := a.next.Swap(nil); next != nil {
		i := slices.IndexFunc(servers, func(s nats.Server) bool { return s.URL.Scheme+"://"+s.URL.Host == *next })
		if i >= 0 {
			candidates = servers[i : i+1]
		}
	}
	server, backoff := a.reconnect.next(candidates, rules, situation)
	if len(servers) == 1 {
		return nil, 0 // nats.go also backs off before the first attempt
	}
	return server, backoff
}

func isLocalHost(host string) bool {
	ip := net.ParseIP(host)
	return natsconn.IsLoopback(host) || ip != nil && ip.IsUnspecified()
}

// countResponse counts a response, and starts following the leader if the client is busy.
func (cn *conn) countResponse() {
	a := cn.affinity
	if a.responses.Add(1)%busyResponses != 0 {
		return
	}
	now := int64(cn.clock.Now().Mono)
	before := a.sampledAt.Swap(now)
	if now-before > int64(busySpan) || !cn.mayFollow() || !a.running.CompareAndSwap(false, true) {
		return
	}
	cn.mu.Lock()
	defer cn.mu.Unlock()
	if !cn.stopped {
		cn.wg.Go(cn.followLeader)
	}
}

// mayFollow reports whether the client may switch servers.
func (cn *conn) mayFollow() bool {
	if !cn.owned || cn.affinity.disabled.Load() || !clock.IsRealTime(cn.clock) {
		return false
	}
	o := &cn.nc().Opts
	_, standard := o.CustomDialer.(*natsconn.Dialer)
	if o.InProcessServer != nil || o.CustomDialer != nil && !standard {
		return false
	}
	u, err := url.Parse(cn.nc().ConnectedUrl())
	return err == nil && u.User == nil && (u.Scheme == "nats" || u.Scheme == "tls")
}

// followLeader keeps the connection on the leader's server for as long as the client is busy.
func (cn *conn) followLeader() {
	a := cn.affinity
	defer a.running.Store(false)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	cn.wg.Go(func() {
		defer cancel()
		select {
		case <-cn.done:
		case <-ctx.Done():
		}
	})
	for interval := firstLeaderCheck; ; {
		clock.Sleep(cn.clock, rand.N(followDelay), cn.done)
		select {
		case <-cn.done:
			return
		default:
		}
		// Nodes may still name an isolated leader, and a visit to its server would use up the lease.
		if cn.overdue.Load() > 0 {
			continue
		}
		if cn.moveToLeader(ctx) {
			interval = firstLeaderCheck
		} else if !cn.mayFollow() {
			return
		} else {
			interval = min(2*interval, longestLeaderCheck)
		}
		before := a.responses.Load()
		clock.Sleep(cn.clock, jitter(interval), cn.reconnected())
		if a.responses.Load()-before < busyResponses {
			return
		}
	}
}

// moveToLeader tries to connect to the leader's NATS server, and reports whether the client is
// connected to it.
func (cn *conn) moveToLeader(ctx context.Context) bool {
	leader := cn.leaderServer(ctx)
	if leader == "" {
		return false
	}
	if cn.nc().ConnectedServerName() == leader {
		return true
	}
	at := cn.serverNamed(ctx, leader)
	if at == "" {
		return false
	}
	cn.log.Debug("following the leader", "leader", leader, "server", at)
	reconnected := cn.reconnected()
	cn.affinity.moving.Store(true)
	defer cn.affinity.moving.Store(false)
	cn.affinity.next.Store(&at)
	cn.mu.Lock()
	cn.startMoveLocked()
	cn.mu.Unlock()
	clock.Sleep(cn.clock, dialTimeout, reconnected)
	return cn.nc().ConnectedServerName() == leader
}

// leaderServer returns the name of the leader's NATS server, or "" if the name is unknown.
func (cn *conn) leaderServer(ctx context.Context) string {
	a := cn.affinity
	if a.statusDenied.Load() {
		return cn.locateLeader(ctx)
	}
	before := cn.nc().LastError()
	msg, err := cn.nc().Request(cn.statusSubject, nil, firstAttemptTimeout)
	if err != nil && cn.denied(context.Background(), cn.statusSubject, before) != nil {
		a.statusDenied.Store(true)
		return cn.locateLeader(ctx)
	}
	var st coorddv1.NodeStatus
	if err != nil || unmarshal(msg.Data, &st) != nil || st.GetLeader() == "" {
		return ""
	}
	if !st.GetNatsEmbedded() {
		a.disabled.Store(true)
		return ""
	}
	return st.GetLeader()
}

// locateLeader is leaderServer for a user without the status permission. The client adds a header to
// its ordinary requests, which needs no permission. A leader before 0.4.0 and a leader on external
// NATS ignore the header.
func (cn *conn) locateLeader(ctx context.Context) string {
	if !cn.nc().HeadersSupported() {
		return ""
	}
	located := make(chan string, 1)
	cn.affinity.located.Store(&located)
	defer cn.affinity.located.Store(nil)
	ctx, cancel := context.WithTimeout(ctx, busySpan)
	defer cancel()
	select {
	case name := <-located:
		return name
	case <-ctx.Done():
		return ""
	}
}

// recordLeader passes the value of a response's verb.LeaderServerHeader to locateLeader.
func (a *leaderAffinity) recordLeader(name string) {
	if name == "" {
		return
	}
	if located := a.located.Swap(nil); located != nil {
		*located <- name
	}
}

// serverNamed returns the URL of the known server with the given name, or "". It prefers configured
// addresses, because the certificate may not cover advertised addresses.
func (cn *conn) serverNamed(ctx context.Context, name string) string {
	discovered := cn.nc().DiscoveredServers()
	configured := slices.DeleteFunc(cn.nc().Servers(), func(s string) bool { return slices.Contains(discovered, s) })
	for _, s := range append(configured, discovered...) {
		_, host, _ := strings.Cut(s, "://")
		if probeServerName(ctx, host) == name {
			return s
		}
	}
	return ""
}

// probeServerName returns the server name from the INFO greeting of the NATS server at host, or ""
// on failure.
func probeServerName(ctx context.Context, host string) string {
	ctx, cancel := context.WithTimeout(ctx, session.HealthTimeout)
	defer cancel()
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", dns.Absolute(host))
	if err != nil {
		return ""
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	line, err := bufio.NewReader(io.LimitReader(conn, 64<<10)).ReadBytes('\n')
	text, ok := strings.CutPrefix(string(line), "INFO ")
	var info struct {
		Name string `json:"server_name"`
	}
	if err != nil || !ok || json.Unmarshal([]byte(text), &info) != nil {
		return ""
	}
	return info.Name
}
