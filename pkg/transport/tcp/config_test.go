package tcp

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/transport"
)

// TestConfig checks the error messages for invalid configurations.
func TestConfig(t *testing.T) {
	t.Parallel()
	for want, cfg := range map[string]Config{
		"listen address":             {},
		"missing port":               {Listen: "host"},
		"advertised address":         {Listen: ":0", Advertise: "x"},
		"connect timeout":            {Listen: ":0", ConnectTimeout: 2 * time.Second, RequestTimeout: time.Second},
		"ping interval":              {Listen: ":0", PingInterval: time.Hour},
		"backoff":                    {Listen: ":0", BackoffMin: time.Second, BackoffMax: time.Millisecond},
		"TTL":                        {Listen: ":0", IPTTL: 256},
		"negative":                   {Listen: ":0", IdleTimeout: -1},
		"sizes must not be negative": {Listen: ":0", BlockSize: -1},
	} {
		if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want an error containing %q", cfg, err, want)
		}
	}
	tr, err := New(Config{Listen: ":0", ConnectTimeout: time.Second})
	if err != nil || tr.cfg.RequestTimeout != time.Second || tr.cfg.BlockSize != 65535 || tr.cfg.HandshakeTimeout != 5*time.Second {
		t.Errorf("defaults: %+v, %v", tr, err)
	}
	if err := tr.Close(context.Background()); err != nil {
		t.Error(err)
	}
}

// named is a fake connection with a given remote address.
type named struct {
	net.Conn
	from   string
	closed bool
}

func (n *named) RemoteAddr() net.Addr { return n }
func (n *named) Network() string      { return "tcp" }
func (n *named) String() string       { return n.from }
func (n *named) Close() error         { n.closed = true; return nil }

// TestHandshakesPendingAreBounded exceeds the limits on pending handshakes.
func TestHandshakesPendingAreBounded(t *testing.T) {
	t.Parallel()
	evicted := 0
	p := newPendingHandshakes(4, 2, func() { evicted++ })
	var entries []*pendingEntry
	var conns []*named
	add := func(from string) {
		c := &named{from: from}
		conns = append(conns, c)
		entries = append(entries, p.add(c))
	}
	expect := func(what string, closed ...int) {
		t.Helper()
		want := map[int]bool{}
		for _, i := range closed {
			want[i] = true
		}
		for i, c := range conns {
			if c.closed != want[i] {
				t.Errorf("%s: connection %d closed: %v", what, i, c.closed)
			}
		}
	}
	add("a:1") // 0
	add("b:1") // 1
	add("a:2") // 2
	expect("within the limits")
	add("a:3") // 3
	expect("third connection from a evicts its oldest", 0)
	add("c:1") // 4
	expect("within the limits again", 0)
	add("[::1]:1") // 5
	expect("fifth connection evicts the oldest", 0, 1)
	if p.remove(entries[0]) || !p.remove(entries[2]) || p.remove(entries[2]) {
		t.Error("remove returned the wrong result")
	}
	add("a:4") // 6
	expect("a has room for one more", 0, 1)
	p.closeAll()
	add("d:1") // 7
	expect("closed", 0, 1, 3, 4, 5, 6, 7)
	if evicted != 2 || len(p.byHost) != 0 {
		t.Errorf("%d were evicted; hosts left: %v", evicted, p.byHost)
	}
}

// A peer opens one connection for each class at once, and may announce itself at the same time.
func TestSmallestBacklogAdmitsAllHandshakesOfOnePeer(t *testing.T) {
	t.Parallel()
	tr, err := New(Config{Listen: ":0", Backlog: 1})
	if err != nil {
		t.Fatal(err)
	}
	first := &named{from: "192.0.2.1:1"}
	tr.pending.add(first)
	for range transport.NumClasses {
		tr.pending.add(&named{from: first.from})
	}
	if first.closed {
		t.Error("the transport closed the first handshake of the only peer, want all of its handshakes pending")
	}
	if err := tr.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestOrigin checks that addresses that one caller may control map to one origin.
func TestOrigin(t *testing.T) {
	t.Parallel()
	for from, want := range map[string]string{
		"192.0.2.1:5":              "192.0.2.1",
		"[2001:db8:1:2:3:4:5:6]:7": "2001:db8:1:2::/64",
		"[2001:db8:1:2::9]:7":      "2001:db8:1:2::/64",
		"[2001:db8:1:3::9]:7":      "2001:db8:1:3::/64",
		"[fe80::1%eth0]:7":         "fe80::/64",
		"@":                        "@",
	} {
		if got := originOf(&named{from: from}); got != want {
			t.Errorf("%s counts as %s, want %s", from, got, want)
		}
	}
	p := newPendingHandshakes(4, 2, func() {})
	first := &named{from: "[2001:db8::1]:1"}
	p.add(first)
	p.add(&named{from: "[2001:db8::2]:1"})
	p.add(&named{from: "[2001:db8::3]:1"})
	if !first.closed {
		t.Error("a /64 prefix has a higher limit than one address")
	}
}

func TestLogDedupLogsOnlyChanges(t *testing.T) {
	t.Parallel()
	n := newLogDedup()
	rejection := func(key, text string) bool { return n.rejection(key, text, time.Unix(1, 0)) }
	for name, log := range map[string]func(key, text string) bool{"changed": n.changed, "rejection": rejection} {
		got := []bool{log("a 1", "x"), log("a 1", "x"), log("a 1", "y"), log("a 1", "x"), log("b 1", "x")}
		if want := []bool{true, false, true, true, true}; !slices.Equal(got, want) {
			t.Errorf("%s returned %v, want %v", name, got, want)
		}
	}
	n.forget("a ")
	if a, b := rejection("a 1", "x"), rejection("b 1", "x"); !a || b {
		t.Errorf("rejection returned %t for a forgotten key and %t for another, want true and false", a, b)
	}
}

// The callers are admitted between their rejections, and new ones connect in each window.
func TestLogDedupBoundsCallers(t *testing.T) {
	t.Parallel()
	n := newLogDedup()
	for window := range 2 {
		now := time.Unix(1, 0).Add(time.Duration(window) * rejectionWindow)
		lines := 0
		for c := range 2 * maxCallers {
			key := fmt.Sprint(callerKey, window, c, ".")
			for range 2 * maxRejections {
				if n.rejection(key, "x", now) {
					lines++
					n.forget(key)
				}
			}
		}
		if want := maxCallers * maxRejections; lines != want {
			t.Errorf("rejection allowed %d lines in window %d, want %d", lines, window, want)
		}
		if !n.rejection("refused 1", fmt.Sprint(window), now) {
			t.Errorf("rejection suppressed a line about a member in window %d, want it logged", window)
		}
	}
}

func TestLogDedupBoundsRememberedRejections(t *testing.T) {
	t.Parallel()
	n := newLogDedup()
	for i := range 5 * maxCallers {
		n.rejection(fmt.Sprint(callerKey, i), "x", time.Unix(1, 0).Add(time.Duration(i)*time.Minute))
	}
	if got, limit := len(n.rejections), 2*maxCallers; got > limit {
		t.Errorf("rejection remembered %d texts, want at most %d", got, limit)
	}
}
