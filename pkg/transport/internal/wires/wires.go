package wires

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/transport"
	"github.com/coordd/coordd/pkg/transport/credentials"
	"github.com/coordd/coordd/pkg/transport/credentials/credentialstest"
	"github.com/coordd/coordd/pkg/transport/tcp"
	"github.com/coordd/coordd/pkg/transport/transporttest"
)

// Wires simulates the links between the transports in a test. A connection that has dropped data
// stays unresponsive after the partition heals, mimicking the long retransmission backoff of a real
// TCP connection.
type Wires struct {
	mu     sync.Mutex
	cuts   map[[2]raft.MemberID]bool
	owners map[transport.Transport]raft.MemberID
}

// New returns Wires without partitions.
func New() *Wires {
	return &Wires{cuts: map[[2]raft.MemberID]bool{}, owners: map[transport.Transport]raft.MemberID{}}
}

// Register associates a transport with its member ID.
func (w *Wires) Register(id raft.MemberID, t transport.Transport) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.owners[t] = id
}

// Cut silently drops all traffic between two members, until Heal.
func (w *Wires) Cut(a, b raft.MemberID) { w.set(a, b, true) }

// Heal undoes Cut.
func (w *Wires) Heal(a, b raft.MemberID) { w.set(a, b, false) }

func (w *Wires) set(a, b raft.MemberID, cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cuts[[2]raft.MemberID{a, b}] = cut
	w.cuts[[2]raft.MemberID{b, a}] = cut
}

// IsCut reports whether two members are partitioned.
func (w *Wires) IsCut(a, b raft.MemberID) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.cuts[[2]raft.MemberID{a, b}]
}

// Owner returns the member that listens at address, or 0.
func (w *Wires) Owner(address string) raft.MemberID {
	w.mu.Lock()
	defer w.mu.Unlock()
	for t, id := range w.owners {
		if t.Addr() == address {
			return id
		}
	}
	return 0
}

// dialer returns the Dial function for a member.
func (w *Wires) dialer(network string, self raft.MemberID) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		peer := w.Owner(address)
		if strings.HasPrefix(address, "hole.invalid") || w.IsCut(self, peer) {
			<-ctx.Done() // black hole: the dial never completes
			return nil, ctx.Err()
		}
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &Line{Conn: conn, cut: func() bool { return w.IsCut(self, peer) }}, nil
	}
}

// Line is a connection that a partition can black-hole in both directions.
type Line struct {
	net.Conn
	cut  func() bool
	dead atomic.Bool
}

// Blackholed reports whether the connection silently drops its data.
func (c *Line) Blackholed() bool {
	if c.cut() {
		c.dead.Store(true)
	}
	return c.dead.Load()
}

// Write implements net.Conn.
func (c *Line) Write(b []byte) (int, error) {
	if c.Blackholed() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// Read implements net.Conn.
func (c *Line) Read(b []byte) (int, error) {
	for {
		n, err := c.Conn.Read(b)
		if err != nil || !c.Blackholed() {
			return n, err
		}
	}
}

// Harness returns a conformance harness for transports that are built from a tcp.Config. network is
// a network name of package net. If authority is not nil, the members use mutual TLS.
func (w *Wires) Harness(
	network string, authority *credentialstest.Authority,
	create func(testing.TB, transporttest.Options, tcp.Config) (transporttest.Tested, error),
) transporttest.Harness {
	identity := func(t testing.TB, id raft.MemberID) *credentials.Credentials {
		if authority == nil {
			return nil
		}
		return authority.Member(t, fmt.Sprintf("n%d", id))
	}
	return transporttest.Harness{
		New: func(t testing.TB, o transporttest.Options) transporttest.Tested {
			tr, err := create(t, o, tcp.Config{
				Listen:           cmp.Or(o.Address, "127.0.0.1:0"),
				Observer:         o.Observer,
				Logger:           o.Logger,
				Dial:             w.dialer(network, o.Member),
				ConnectTimeout:   o.Silence / 3,
				HandshakeTimeout: o.Silence,
				IdleTimeout:      o.Silence,
				PingInterval:     100 * time.Millisecond,
				JournalExpiry:    time.Hour,
				MessagesIdle:     time.Hour,
				Credentials:      identity(t, o.Member),
			})
			if err != nil {
				t.Fatal(err)
			}
			w.Register(o.Member, tr)
			return tr
		},
		Holes: func(testing.TB) []string { return []string{"hole.invalid:1"} },
		Cut:   w.Cut,
		Heal:  w.Heal,
		Raw: func(t testing.TB, address string) net.Conn {
			conn, err := net.Dial(network, address)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			if authority != nil {
				return tls.Client(conn, identity(t, 7).Peers())
			}
			return conn
		},
	}
}
