package service

import (
	"context"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/natsserver"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// member is one node with its embedded NATS server and its service.
type member struct {
	name    string
	id      raft.MemberID
	server  *natsserver.Server
	node    *node.Node
	service *Service
	started []func(context.Context) error // what ends each part
	stopped bool
}

type cluster struct {
	t       *testing.T
	network *inmem.Network
	members []*member
}

// tune changes a member's configuration before it starts.
type tune func(c *cluster, sc *Config)

// startCluster starts n members with logs in memory, transports in the process, and NATS servers on free
// ports, and stops them at the end of the test.
func startCluster(t *testing.T, n int, tunes ...tune) *cluster {
	t.Helper()
	c := &cluster{t: t, network: inmem.NewNetwork()}
	t.Cleanup(c.stop)
	var list []raft.Member
	for i := range n {
		list = append(list, raft.Member{ID: raft.MemberID(i + 1), Name: fmt.Sprintf("n%d", i+1), Address: fmt.Sprintf("n%d", i+1)})
	}
	log := testLogger(t.Name())
	for i := range n {
		m := &member{name: list[i].Name, id: list[i].ID}
		c.members = append(c.members, m)
		cfg := natsserver.Config{Name: m.name, ClusterName: "test", Listen: "127.0.0.1:0", Logger: log.Named(m.name + ".nats")}
		if n > 1 {
			cfg.RouteListen = "127.0.0.1:0"
		}
		var err error
		if m.server, err = natsserver.Start(cfg); err != nil {
			t.Fatal(err)
		}
		m.started = append(m.started, m.server.Stop)
	}
	c.route()
	for _, m := range c.members {
		conn, err := m.server.Connect(natsserver.ConnOptions{Name: m.name, Logger: log})
		check(t, err)
		m.started = append(m.started, func(context.Context) error { conn.Close(); return nil })
		sm := NewStateMachine(machine.New())
		cfg := node.Config{ID: m.id, Name: m.name, Members: list, Log: storage.NewMemory(), StateMachine: sm, CheckQuorum: true, Version: machine.CommandVersion,
			// Long ones: a busy test machine must not look like a dead leader.
			ElectionTimeoutMin: time.Second, ElectionTimeoutMax: 2 * time.Second,
			Transport: c.network.New(inmem.Config{Address: m.name}), Logger: log.Named(m.name + ".node")}
		if m.node, err = node.Start(cfg); err != nil {
			t.Fatal(err)
		}
		m.started = append(m.started, m.node.Stop)
		sc := Config{Node: m.node, StateMachine: sm, Conn: conn, Name: m.name, ClusterName: "test", Version: "v1.2.3",
			Logger: log.Named(m.name + ".service"), Interest: m.server.Interest}
		for _, f := range tunes {
			f(c, &sc)
		}
		if m.service, err = New(sc); err != nil {
			t.Fatal(err)
		}
		m.started = append(m.started, m.service.Stop)
		check(t, m.service.Start())
	}
	return c
}

// testLogger says nothing, unless COORDD_TEST_LOG is set.
func testLogger(name string) hclog.Logger {
	if os.Getenv("COORDD_TEST_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.Debug, Output: os.Stderr})
}

// route joins the members' NATS servers.
func (c *cluster) route() {
	c.t.Helper()
	if len(c.members) == 1 {
		return
	}
	var addrs []string
	for _, m := range c.members {
		addrs = append(addrs, m.server.RouteAddr())
	}
	for i, m := range c.members {
		check(c.t, m.server.SetRoutes(slices.Delete(slices.Clone(addrs), i, i+1)))
	}
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, m := range c.members {
		check(c.t, m.server.Ready(ctx, len(c.members)-1))
	}
}

func (m *member) stop(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for _, stop := range slices.Backward(m.started) {
		if err := stop(ctx); err != nil {
			t.Errorf("stopping %s: %v", m.name, err)
		}
	}
	m.started, m.stopped = nil, true
}

func (c *cluster) stop() {
	for _, m := range c.members {
		m.stop(c.t)
	}
}

// leader waits until one member serves, all that there is to ask for, and returns it.
func (c *cluster) leader() *member {
	c.t.Helper()
	var found *member
	waitFor(c.t, "a serving leader", func() bool {
		found = nil
		for _, m := range c.members {
			if !m.stopped && m.service.Serving() && m.node.ClusterVersion() >= machine.CommandVersion {
				found = m
			}
		}
		return found != nil
	})
	return found
}

func (c *cluster) user(m *member) *user {
	c.t.Helper()
	nc, err := nats.Connect(m.server.ClientURL(), nats.ReconnectBufSize(-1), nats.Timeout(time.Minute))
	check(c.t, err)
	c.t.Cleanup(nc.Close)
	return &user{t: c.t, nc: nc}
}

// alone starts a cluster of one and returns a client of it.
func alone(t *testing.T) *user {
	t.Helper()
	c := startCluster(t, 1)
	return c.user(c.leader())
}

// startThree starts a cluster of three and returns its leader, and a client of another member.
func startThree(t *testing.T) (*cluster, *member, *user) {
	t.Helper()
	c := startCluster(t, 3)
	leader := c.leader()
	return c, leader, c.user(c.others(leader)[0])
}
