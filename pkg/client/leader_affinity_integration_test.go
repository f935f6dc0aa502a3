//go:build integration

package client

import (
	"context"
	"fmt"
	"net"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"google.golang.org/protobuf/proto"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/api/coordd/v1/subjects"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/natstest"
)

// trio is a cluster of three NATS servers, a, b and c, with a fake coordd responder.
type trio struct {
	servers []*server.Server
	leader  atomic.Value // leader name in status responses
}

func startTrio(t *testing.T, leader string) *trio {
	t.Helper()
	x := &trio{}
	x.leader.Store(leader)
	var routes []*url.URL
	for _, name := range []string{"a", "b", "c"} {
		s := listenNATS(t, &server.Options{ServerName: name, Routes: routes,
			Cluster: server.ClusterOpts{Name: "trio", Host: "127.0.0.1", Port: freePort(t)}})
		routes = append(routes, &url.URL{Scheme: "nats", Host: s.ClusterAddr().String()})
		x.servers = append(x.servers, s)
	}
	nc, err := nats.Connect(x.servers[0].ClientURL(), nats.Timeout(time.Minute))
	check(t, err)
	t.Cleanup(nc.Close)
	status := func(m *nats.Msg) {
		body, err := proto.Marshal(&coorddv1.NodeStatus{NatsEmbedded: true, Leader: x.leader.Load().(string)})
		if err != nil {
			t.Error(err)
		}
		_ = m.Respond(body)
	}
	for subject, reply := range map[string]nats.MsgHandler{subjects.ClusterStatus: status, "coord.v1.>": func(m *nats.Msg) { _ = m.Respond([]byte("{}")) }} {
		if _, err := nc.Subscribe(subject, reply); err != nil {
			t.Fatal(err)
		}
	}
	check(t, nc.Flush())
	for _, s := range x.servers {
		testenv.Eventually(t, "the routes to carry the subscriptions", func() bool {
			account := s.GlobalAccount()
			return s.NumRemotes() == 2 && account.SubscriptionInterest(subjects.ClusterStatus) &&
				account.SubscriptionInterest("coord.v1.default")
		})
	}
	return x
}

// url returns the URLs of the first servers, starting with a. who is an optional "user:password@"
// prefix.
func (x *trio) url(servers int, who string) string {
	var all []string
	for _, s := range x.servers[:servers] {
		all = append(all, strings.Replace(s.ClientURL(), "://", "://"+who, 1))
	}
	return strings.Join(all, ",")
}

func (x *trio) connect(t *testing.T, urls string, opts ...nats.Option) *Client {
	t.Helper()
	c, err := Connect(t.Context(), urls, WithTimeout(time.Minute), WithNATSOptions(append(opts, nats.DontRandomize())...))
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	inspectLock(t, c, "x") // ensures that subscriptions have propagated
	return c
}

// A busy client finds the leader's server by a configured or a discovered address.
func TestLeaderAffinityMovesBusyClient(t *testing.T) {
	t.Parallel()
	for given := 1; given <= 3; given += 2 {
		t.Run(fmt.Sprintf("%d of 3 addresses given", given), func(t *testing.T) {
			t.Parallel()
			x := startTrio(t, "c")
			c := x.connect(t, x.url(given, ""))
			if got := c.conn.nc().ConnectedServerName(); got != "a" {
				t.Fatalf("connected to %q first", got)
			}
			testenv.Eventually(t, "the client to follow the leader", func() bool {
				for range busyResponses {
					inspectLock(t, c, "x")
				}
				return c.conn.nc().ConnectedServerName() == "c"
			})
			x.leader.Store("b")
			// An attempt fails if a server takes more than 250 ms to respond.
			atLeader := func() bool { return c.conn.moveToLeader(t.Context()) }
			testenv.Eventually(t, "the client to follow the new leader", atLeader)
			if got := c.conn.nc().ConnectedServerName(); got != "b" {
				t.Errorf("connected to %q after the leader changed", got)
			}
			moves := c.conn.nc().Stats().Reconnects
			testenv.Eventually(t, "the client to confirm the leader", atLeader)
			if c.conn.nc().Stats().Reconnects != moves {
				t.Error("the client reconnected although it was already on the leader's server")
			}
			inspectLock(t, c, "x")
		})
	}
}

// The client stays on its server if the leader uses an external NATS or is unreachable.
func TestLeaderAffinitySkipsUnreachableLeader(t *testing.T) {
	t.Parallel()
	x := startTrio(t, "elsewhere")
	c := x.connect(t, x.url(3, ""))
	for _, leader := range []string{"elsewhere", "", "c"} {
		x.leader.Store(leader)
		if leader == "c" {
			x.servers[2].Shutdown()
			x.servers[2].WaitForShutdown()
		}
		if c.conn.moveToLeader(t.Context()) || c.conn.nc().Stats().Reconnects > 0 {
			t.Errorf("leader %q: went to %q", leader, c.conn.nc().ConnectedServerName())
		}
	}
	inspectLock(t, c, "x")
}

// While a user is rolled out node by node, the leader's server may reject a client that the others
// accept. The client must continue on the others and stop following the leader.
func TestLeaderAffinitySurvivesRejectedLogin(t *testing.T) {
	t.Parallel()
	x := startTrio(t, "c")
	c := x.connect(t, x.url(3, ""))
	opts := &server.Options{ServerName: "c", Port: x.servers[2].Addr().(*net.TCPAddr).Port, Username: "u", Password: "p"}
	x.servers[2].Shutdown()
	x.servers[2].WaitForShutdown()
	s := listenNATS(t, opts)
	testenv.Eventually(t, "the client to stop following", func() bool {
		if c.conn.moveToLeader(t.Context()) {
			t.Fatal("toLeader succeeded although the server rejected the client")
		}
		return !c.conn.mayFollow()
	})
	for range 3 { // as if the other servers failed
		at := "nats://" + s.Addr().String()
		c.conn.affinity.next.Store(&at)
		check(t, c.conn.nc().ForceReconnect())
		inspectLock(t, c, "x")
	}
}

// A client that may not request the status stops requesting it. If no response names the leader's
// server, as with an old leader, the client stays on its server.
func TestLeaderAffinityStopsWithoutPermission(t *testing.T) {
	t.Parallel()
	s := listenNATS(t, &server.Options{ServerName: "a", NoAuthUser: "u",
		Users: []*server.User{{Username: "u", Permissions: &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{subjects.ClusterStatus}}}}}})
	c, err := Connect(t.Context(), s.ClientURL())
	check(t, err)
	defer c.Close()
	if !c.conn.mayFollow() {
		t.Error("following is disabled before any denial")
	}
	expired, cancel := context.WithCancel(t.Context())
	cancel()
	testenv.Eventually(t, "the status request to be denied", func() bool {
		c.conn.moveToLeader(expired)
		return c.conn.affinity.statusDenied.Load()
	})
	before := c.conn.nc().Stats()
	if c.conn.moveToLeader(expired) {
		t.Error("toLeader succeeded, want a failure without a leader's name")
	}
	if after := c.conn.nc().Stats(); after.OutMsgs != before.OutMsgs || after.Reconnects != 0 {
		t.Errorf("toLeader after a denial: %d messages and %d reconnects, want none", after.OutMsgs-before.OutMsgs, after.Reconnects)
	}
}

// The application user of docs/deploy.md may not read the status.
func TestLeaderAffinityMovesOrdinaryUser(t *testing.T) {
	t.Parallel()
	p := testenv.Production(t)
	cluster := testenv.StartCluster(t, testenv.Binary(t), p, 3, testenv.ChartTimeouts...)
	connect := func(urls string, u testenv.User) *Client {
		c, err := Connect(t.Context(), urls, WithTimeout(time.Minute), WithNATSOptions(natstest.Options(p, u)...))
		check(t, err)
		t.Cleanup(func() { _ = c.Close() }) // the client has no session
		return c
	}
	operator := connect(cluster.NATSURLs(), p.Operator).Operator()
	leader := func() string {
		status, err := operator.Node(t.Context(), "n1")
		check(t, err)
		return status.GetLeader()
	}
	first := cluster.Members[0]
	if first.Name == leader() {
		first = cluster.Members[1]
	}
	app := connect(first.NATSURL, p.App)
	testenv.Eventually(t, "the client to move to the leader", func() bool {
		for range busyResponses {
			inspectLock(t, app, "x")
		}
		at := app.conn.nc().ConnectedServerName()
		return at != "" && at == leader()
	})
}

// The client respects a caller's nats.ReconnectToServer option.
func TestLeaderAffinityRespectsCallerServers(t *testing.T) {
	t.Parallel()
	x := startTrio(t, "c")
	c := x.connect(t, x.url(3, ""), nats.ReconnectToServer(func(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
		return &servers[0], 0
	}))
	if c.conn.moveToLeader(t.Context()) || c.conn.nc().ConnectedServerName() != "a" || c.conn.mayFollow() {
		t.Errorf("connected to %q, and would follow: %v", c.conn.nc().ConnectedServerName(), c.conn.mayFollow())
	}
}

// The client never moves a caller's connection, or one whose credentials are part of a server URL.
func TestLeaderAffinityEligibility(t *testing.T) {
	t.Parallel()
	x := startTrio(t, "a")
	for name, who := range map[string]struct {
		user string
		opts []nats.Option
		want bool
	}{
		"no credentials":    {want: true},
		"a user in the URL": {user: "u:p@"},
		"a user":            {opts: []nats.Option{nats.UserInfo("u", "p")}, want: true},
		"a user handler":    {opts: []nats.Option{nats.UserInfoHandler(func() (string, string) { return "u", "p" })}, want: true},
		"a token":           {opts: []nats.Option{nats.Token("t")}, want: true},
	} {
		if c := x.connect(t, x.url(1, who.user), who.opts...); c.conn.mayFollow() != who.want {
			t.Errorf("%s: follows: %v", name, !who.want)
		}
	}
	nc, err := nats.Connect(x.url(1, ""), nats.Timeout(time.Minute))
	check(t, err)
	defer nc.Close()
	c, err := New(nc)
	check(t, err)
	defer c.Close()
	if c.conn.mayFollow() {
		t.Error("the client follows the leader on a caller's connection")
	}
	for range 3 * busyResponses {
		inspectLock(t, c, "x")
	}
}
