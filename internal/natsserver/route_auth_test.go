//go:build integration

package natsserver

import (
	"context"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/test/testenv"
)

// TestRoutesRequireSameCluster checks that no routes form before the cluster ID is known.
// Afterwards, routes form within the cluster, but never to another cluster of the same name,
// whichever side dials.
func TestRoutesRequireSameCluster(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	var all []*Server
	var addrs []string
	for _, name := range []string{"n1", "n2", "other", "founder", "blank"} {
		s := start(t, Config{Name: name, RouteListen: "127.0.0.1:0", Routes: slices.Clone(addrs), Identified: true, MayBootstrap: name == "founder"})
		all, addrs = append(all, s), append(addrs, s.RouteAddr())
	}
	one, two, other, founder, blank := all[0], all[1], all[2], all[3], all[4]
	for _, s := range []*Server{one, two} { // members that list all other servers
		check(t, s.SetRoutes(addrs))
	}
	for s, id := range map[*Server]string{one: "aa", two: "aa", other: "bb"} {
		check(t, s.SetCluster(id))
	}
	ready(t, 2, one, two, blank)
	if got := one.Remotes(); !slices.Contains(got, "blank") {
		t.Errorf("n1 has routes to %v", got)
	}
	awaitNone(t, "founder", one, two)
	check(t, founder.SetCluster("aa"))
	for s, want := range map[*Server]int{one: 3, two: 3, founder: 2} {
		check(t, s.Ready(ctx, want))
	}
	awaitNone(t, "other", one, two, founder) // the next check shows that no message passes
	respond(t, inside(t, other), "here", func(m *nats.Msg) []byte { return []byte("from another cluster") })
	if m, err := inside(t, one).Request("here", nil, 300*time.Millisecond); err == nil {
		t.Errorf("a request got the response %s", m.Data)
	}
}

// awaitNone waits until the servers have no route to name. The dialing side shows a route briefly
// on each attempt, until the peer rejects it.
func awaitNone(t *testing.T, name string, servers ...*Server) {
	t.Helper()
	for _, s := range servers {
		testenv.Eventually(t, "no route to "+name, func() bool { return !slices.Contains(s.Remotes(), name) })
	}
}

// TestRouteHandshakeTimesOut checks that a silent connection, as in a flood, does not hold a file
// descriptor for long.
func TestRouteHandshakeTimesOut(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Name: "n1", RouteListen: "127.0.0.1:0", Identified: true})
	c, err := net.Dial("tcp", s.RouteAddr())
	check(t, err)
	defer c.Close()
	check(t, c.SetReadDeadline(time.Now().Add(time.Minute)))
	// Missed pings would also close the connection, after 15 seconds.
	if output, err := io.ReadAll(c); err != nil || !strings.Contains(string(output), "Authentication Timeout") {
		t.Errorf("connection closed with %v; server output: %q", err, output)
	}
}
