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
	"github.com/coordd/coordd/internal/natsconn"
	"github.com/coordd/coordd/internal/session"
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

// follower keeps a busy client connected to the leader's NATS server. Through any other server,
// each request and response takes an extra hop, which was measured at a fifth of the cluster's CPU
// time.
type follower struct {
	next      atomic.Pointer[string] // scheme and host of the next server; nil selects by rotation
	responses atomic.Int64
	marked    atomic.Int64 // client time at which responses was last a multiple of busyResponses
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
	client    atomic.Pointer[Client] // nil until Connect returns
}

func newFollower(servers []string) *follower {
	return &follower{remote: !slices.ContainsFunc(servers, func(s string) bool {
		u, err := url.Parse(s)
		return err != nil || isThisMachine(u.Hostname())
	})}
}

// choose selects the server for a reconnect attempt. nats.go calls it before each attempt.
func (f *follower) choose(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
	c := f.client.Load()
	if c != nil {
		c.awaitReconnect()
	}
	meant := slices.DeleteFunc(slices.Clone(servers), func(s nats.Server) bool { return f.remote && isThisMachine(s.URL.Hostname()) })
	if len(meant) == 0 {
		meant = servers
	}
	situation := session.Situation{Servers: len(meant)}
	rules := new(session.Failover)
	if c != nil {
		situation.Crowd = c.wire.inFailingCrowd()
		situation.Renewal = c.shortestLease()
		rules = c.wire.failover.snapshot()
	}
	if next := f.next.Swap(nil); next != nil {
		if i := slices.IndexFunc(servers, func(s nats.Server) bool { return s.URL.Scheme+"://"+s.URL.Host == *next }); i >= 0 {
			meant = servers[i : i+1]
		}
	}
	server, backoff := f.reconnect.next(meant, rules, situation)
	if len(servers) == 1 {
		return nil, 0 // nats.go also backs off before the first attempt
	}
	return server, backoff
}

func isThisMachine(host string) bool {
	ip := net.ParseIP(host)
	return natsconn.IsLoopback(host) || ip != nil && ip.IsUnspecified()
}

// countResponse counts a response, and starts following the leader if the client is busy.
func (w *wire) countResponse() {
	f := w.follower
	if f.responses.Add(1)%busyResponses != 0 {
		return
	}
	now := int64(w.clock.Now().Mono)
	if before := f.marked.Swap(now); now-before > int64(busySpan) || !w.mayFollow() || !f.running.CompareAndSwap(false, true) {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.stopped {
		w.wg.Go(w.follow)
	}
}

// mayFollow reports whether the client may switch servers.
func (w *wire) mayFollow() bool {
	if !w.own || w.follower.disabled.Load() || !clock.Flows(w.clock) {
		return false
	}
	o := &w.nc.Opts
	_, standard := o.CustomDialer.(*natsconn.Dialer)
	if o.InProcessServer != nil || o.CustomDialer != nil && !standard {
		return false
	}
	u, err := url.Parse(w.nc.ConnectedUrl())
	return err == nil && u.User == nil && (u.Scheme == "nats" || u.Scheme == "tls")
}

// follow keeps the connection on the leader's server for as long as the client is busy.
func (w *wire) follow() {
	f := w.follower
	defer f.running.Store(false)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	w.wg.Go(func() {
		defer cancel()
		select {
		case <-w.done:
		case <-ctx.Done():
		}
	})
	for look := firstLeaderCheck; ; {
		clock.Sleep(w.clock, rand.N(followDelay), w.done)
		select {
		case <-w.done:
			return
		default:
		}
		// Nodes may still name an isolated leader, and a visit to its server would use up the lease.
		if w.overdue.Load() > 0 {
			continue
		}
		if w.toLeader(ctx) {
			look = firstLeaderCheck
		} else if !w.mayFollow() {
			return
		} else {
			look = min(2*look, longestLeaderCheck)
		}
		before := f.responses.Load()
		clock.Sleep(w.clock, jitter(look), w.reconnected())
		if f.responses.Load()-before < busyResponses {
			return
		}
	}
}

// toLeader tries to connect to the leader's NATS server, and reports whether the client is
// connected to it.
func (w *wire) toLeader(ctx context.Context) bool {
	leader := w.leaderServer(ctx)
	if leader == "" {
		return false
	}
	if w.nc.ConnectedServerName() == leader {
		return true
	}
	at := w.serverNamed(ctx, leader)
	if at == "" {
		return false
	}
	w.log.Debug("following the leader", "leader", leader, "server", at)
	again := w.reconnected()
	w.follower.moving.Store(true)
	defer w.follower.moving.Store(false)
	w.follower.next.Store(&at)
	w.mu.Lock()
	w.startMoveLocked()
	w.mu.Unlock()
	clock.Sleep(w.clock, dialTimeout, again)
	return w.nc.ConnectedServerName() == leader
}

// leaderServer returns the name of the leader's NATS server, or "" if the name is unknown.
func (w *wire) leaderServer(ctx context.Context) string {
	f := w.follower
	if f.statusDenied.Load() {
		return w.locateLeader(ctx)
	}
	before := w.nc.LastError()
	msg, err := w.nc.Request(w.statusSubject, nil, firstAttemptTimeout)
	if err != nil && w.denied(w.statusSubject, before) != nil {
		f.statusDenied.Store(true)
		return w.locateLeader(ctx)
	}
	var st coorddv1.NodeStatus
	if err != nil || unmarshal(msg.Data, &st) != nil || st.GetLeader() == "" {
		return ""
	}
	if !st.GetNatsEmbedded() {
		f.disabled.Store(true)
		return ""
	}
	return st.GetLeader()
}

// locateLeader is leaderServer for a user without the status permission. The client adds a header to
// its ordinary requests, which needs no permission. A leader before 0.4.0 and a leader on external
// NATS ignore the header.
func (w *wire) locateLeader(ctx context.Context) string {
	if !w.nc.HeadersSupported() {
		return ""
	}
	located := make(chan string, 1)
	w.follower.located.Store(&located)
	defer w.follower.located.Store(nil)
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
func (f *follower) recordLeader(name string) {
	if name == "" {
		return
	}
	if located := f.located.Swap(nil); located != nil {
		*located <- name
	}
}

// serverNamed returns the URL of the known server with the given name, or "". It prefers configured
// addresses, because the certificate may not cover advertised addresses.
func (w *wire) serverNamed(ctx context.Context, name string) string {
	told := w.nc.DiscoveredServers()
	given := slices.DeleteFunc(w.nc.Servers(), func(s string) bool { return slices.Contains(told, s) })
	for _, s := range append(given, told...) {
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
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", host)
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
