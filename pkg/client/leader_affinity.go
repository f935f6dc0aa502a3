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
	"github.com/coordd/coordd/pkg/client/internal/clock"
)

const (
	// A client asks a lot when it gets so many answers within busySpan. Others stay where they are: they gain nothing, and are
	// spread over the nodes.
	busyResponses, busySpan = 100, 10 * time.Second
	// followDelay is the longest pause before a client follows the leader, so that not all come at once.
	followDelay = time.Second
	// firstLeaderCheck is about how long after that it looks again whether the leader is another one. It doubles with each attempt to
	// follow that failed, up to longestLeaderCheck.
	firstLeaderCheck, longestLeaderCheck = 10 * time.Second, 10 * time.Minute
)

// follower keeps a client that asks a lot at the NATS server of the node that leads. [Through another node's, each request and
// each answer crosses two servers, which took a fifth of the processor time of all nodes.]
type follower struct {
	next      atomic.Pointer[string] // scheme and host of the server to connect to next; nil: nats.go chooses
	responses atomic.Int64
	marked    atomic.Int64 // when answers was a multiple of busyResponses last, by the client's clock
	running   atomic.Bool
	moving    atomic.Bool // to the leader's server
	// remote: none of the servers that the user named is this machine. One that they tell of and that is would be another server than
	// they mean, and be given the user's password.
	remote   bool
	turns    atomic.Int64
	disabled atomic.Bool // the caller chooses the servers, may not ask who leads, or was refused by the leader's server
}

func newFollower(servers []string) *follower {
	return &follower{remote: !slices.ContainsFunc(servers, func(s string) bool {
		u, err := url.Parse(s)
		return err != nil || isThisMachine(u.Hostname())
	})}
}

// choose is asked by nats.go before each attempt to connect again.
func (f *follower) choose(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
	if next := f.next.Swap(nil); next != nil {
		if i := slices.IndexFunc(servers, func(s nats.Server) bool { return s.URL.Scheme+"://"+s.URL.Host == *next }); i >= 0 {
			return &servers[i], 0
		}
	}
	meant := slices.DeleteFunc(slices.Clone(servers), func(s nats.Server) bool { return f.remote && isThisMachine(s.URL.Hostname()) })
	if len(meant) == len(servers) || len(meant) == 0 {
		return nil, 0
	}
	turn := f.turns.Add(1)
	backoff := time.Duration(0)
	if turn%int64(len(meant)) == 0 {
		backoff = jitter(10 * reconnectBackoff)
	}
	return &meant[turn%int64(len(meant))], backoff
}

func isThisMachine(host string) bool {
	ip := net.ParseIP(host)
	return natsconn.IsLoopback(host) || ip != nil && ip.IsUnspecified()
}

// countResponse begins to follow the leader when there are many answers.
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

// mayFollow says whether the client may change its server.
func (w *wire) mayFollow() bool {
	if !w.own || w.follower.disabled.Load() || !clock.Flows(w.clock) {
		return false
	}
	o := &w.nc.Opts
	if o.InProcessServer != nil || o.CustomDialer != nil {
		return false
	}
	u, err := url.Parse(w.nc.ConnectedUrl())
	return err == nil && u.User == nil && (u.Scheme == "nats" || u.Scheme == "tls")
}

// follow goes where the leader is, for as long as the client asks a lot.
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

// toLeader connects to the leader's NATS server, if there is a way; true: the client is there.
func (w *wire) toLeader(ctx context.Context) bool {
	before := w.nc.LastError()
	msg, err := w.nc.Request(w.statusSubject, nil, firstAttemptTimeout)
	if err != nil {
		if w.denied(w.statusSubject, before) != nil {
			w.follower.disabled.Store(true)
		}
		return false
	}
	var st coorddv1.NodeStatus
	if unmarshal(msg.Data, &st) != nil || st.GetLeader() == "" {
		return false
	}
	if !st.GetNatsEmbedded() { // nobody's server is the leader's
		w.follower.disabled.Store(true)
		return false
	}
	if w.nc.ConnectedServerName() == st.GetLeader() {
		return true
	}
	at := w.serverNamed(ctx, st.GetLeader())
	if at == "" {
		return false
	}
	w.log.Debug("following the leader", "leader", st.GetLeader(), "server", at)
	again := w.reconnected()
	w.follower.moving.Store(true)
	defer w.follower.moving.Store(false)
	w.follower.next.Store(&at)
	if err := w.nc.ForceReconnect(); err != nil {
		return false
	}
	clock.Sleep(w.clock, dialTimeout, again)
	return w.nc.ConnectedServerName() == st.GetLeader()
}

// serverNamed returns where the server with that name answers, of those that the connection knows; empty: nowhere. Addresses that
// the user gave come before those that servers told, which a certificate may not cover.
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

// probeServerName returns the name that a NATS server tells whoever connects, before anything is asked; empty: none came.
func probeServerName(ctx context.Context, host string) string {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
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
