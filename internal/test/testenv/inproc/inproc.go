package inproc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/ports"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

// Config describes a cluster. The functions, if set, adjust each member's configuration.
type Config struct {
	Members int // default 1
	Node    func(*node.Config)
	Service func(*Cluster, *service.Config)

	// NoListen opens no socket, so that the cluster can run in a synctest bubble. It allows one
	// member only, which has a plain NATS server in InProcess, and no Server.
	NoListen bool
}

// Cluster is a set of members on one in-memory network.
type Cluster struct {
	Network *inmem.Network
	Members []*Member

	addresses []string // of the NATS servers
	stopping  bool
}

// Member is one node with its NATS server and its service.
type Member struct {
	Name    string
	ID      raft.MemberID
	Server  *natsserver.Server
	Node    *node.Node
	Service *service.Service

	InProcess *server.Server // replaces Server with Config.NoListen

	stops []func(context.Context) error // in start order
}

// New starts a cluster and stops it when the test ends.
func New(t testing.TB, cfg Config) *Cluster {
	t.Helper()
	c, err := Start(cfg)
	testenv.Must(t, err)
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// Start starts a cluster, which the caller must stop. Start does not wait for a leader.
func Start(cfg Config) (*Cluster, error) {
	c := &Cluster{Network: inmem.NewNetwork()}
	if err := c.start(cfg); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

func (c *Cluster) start(cfg Config) (err error) {
	var members []raft.Member
	for i := range max(1, cfg.Members) {
		m := &Member{Name: fmt.Sprintf("n%d", i+1), ID: raft.MemberID(i + 1)}
		c.Members = append(c.Members, m)
		members = append(members, raft.Member{ID: m.ID, Name: m.Name, Address: m.Name})
		if cfg.NoListen {
			if cfg.Members > 1 {
				return errors.New("NoListen allows one member only: routes need sockets")
			}
			if err := m.startInProcess(); err != nil {
				return err
			}
			continue
		}
		// Clients and routes keep dialing a stopped member, so another test must not get its ports.
		addrs, err := ports.Addresses(2)
		if err != nil {
			return err
		}
		c.addresses = append(c.addresses, addrs...)
		nc := natsserver.Config{Name: m.Name, ClusterName: "test", Listen: addrs[0], Logger: Logger(m.Name + ".nats")}
		if cfg.Members > 1 {
			nc.RouteListen = addrs[1]
		}
		if m.Server, err = natsserver.Start(nc); err != nil {
			return err
		}
		m.stops = append(m.stops, c.abrupt(m.Server.Stop))
	}
	if err := c.ConnectRoutes(); err != nil {
		return err
	}
	for _, m := range c.Members {
		if err := c.startMember(m, members, cfg); err != nil {
			return fmt.Errorf("start %s: %w", m.Name, err)
		}
	}
	return nil
}

func (m *Member) startInProcess() error {
	s, err := server.NewServer(&server.Options{ServerName: m.Name, DontListen: true, NoLog: true, NoSigs: true,
		MaxPayload: 2 * verb.MaxRequestBytes, NoFastProducerStall: true})
	if err != nil {
		return err
	}
	s.Start()
	m.InProcess = s
	m.stops = append(m.stops, func(context.Context) error { s.Shutdown(); s.WaitForShutdown(); return nil })
	if !s.ReadyForConnections(testenv.Timeout) {
		return errors.New("the NATS server is not ready")
	}
	return nil
}

// connect returns the service's connection and its check for subscribers.
func (m *Member) connect() (conn *nats.Conn, interest func(string) bool, err error) {
	if s := m.InProcess; s != nil {
		conn, err = nats.Connect("", nats.InProcessServer(s), nats.Timeout(testenv.Timeout))
		return conn, s.GlobalAccount().SubscriptionInterest, err
	}
	// A stall must not time out a write: the connection would drop the response.
	conn, err = m.Server.Connect(natsserver.ConnOptions{Name: m.Name, Logger: Logger(m.Name),
		Options: []nats.Option{nats.FlusherTimeout(testenv.Timeout)}})
	return conn, m.Server.Interest, err
}

func (c *Cluster) startMember(m *Member, members []raft.Member, cfg Config) error {
	conn, interest, err := m.connect()
	if err != nil {
		return err
	}
	m.stops = append(m.stops, func(context.Context) error { conn.Close(); return nil })

	sm := service.NewStateMachine(machine.NewReplica())
	nc := node.Config{ID: m.ID, Name: m.Name, Members: members, Log: storage.NewMemory(), StateMachine: sm,
		CheckQuorum: true, Version: machine.CommandVersion, ElectionTimeoutMin: time.Second, ElectionTimeoutMax: 2 * time.Second,
		Transport: c.Network.New(inmem.Config{Address: m.Name}), Logger: Logger(m.Name + ".node")}
	if cfg.Node != nil {
		cfg.Node(&nc)
	}
	if m.Node, err = node.Start(nc); err != nil {
		return err
	}
	m.stops = append(m.stops, c.abrupt(m.Node.Stop))

	sc := service.Config{Node: m.Node, StateMachine: sm, Conn: conn, Name: m.Name, ClusterName: "test", Version: "v1.2.3",
		Interest: interest, Logger: Logger(m.Name + ".service")}
	if cfg.Service != nil {
		cfg.Service(c, &sc)
	}
	if m.Service, err = service.New(sc); err != nil {
		return err
	}
	m.stops = append(m.stops, m.Service.Stop)
	return m.Service.Start()
}

// abrupt wraps the Stop of a node or NATS server. When the whole cluster stops, a canceled context
// makes Stop skip the leadership transfer or the lame-duck period, which would only waste time.
func (c *Cluster) abrupt(stop func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if c.stopping {
			canceled, cancel := context.WithCancel(ctx)
			cancel()
			_ = stop(canceled) // reports the cancellation; the next call waits and reports failures
		}
		return stop(ctx)
	}
}

// ConnectRoutes routes each member's NATS server to all others and waits until the routes are up.
func (c *Cluster) ConnectRoutes() error {
	if len(c.Members) == 1 {
		return nil
	}
	for _, m := range c.Members {
		var addrs []string
		for _, other := range c.Others(m) {
			addrs = append(addrs, other.Server.RouteAddr())
		}
		if err := m.Server.SetRoutes(addrs); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	for _, m := range c.Members {
		if err := m.Server.Ready(ctx, len(c.Members)-1); err != nil {
			return err
		}
	}
	return nil
}

// Leader waits until a member serves every kind of request in its final formats, and returns that member.
func (c *Cluster) Leader() (leader *Member, err error) {
	err = testenv.Poll("a leader", func() error {
		for _, m := range c.Members {
			if !m.Stopped() && m.Service.Serving() && m.Node.ClusterVersion() >= machine.CommandVersion &&
				m.Service.FormatsSettled() {
				leader = m
				return nil
			}
		}
		return errors.New("no member is serving")
	})
	return leader, err
}

// Others returns all members except m.
func (c *Cluster) Others(m *Member) []*Member {
	return slices.DeleteFunc(slices.Clone(c.Members), func(other *Member) bool { return other == m })
}

// Stop stops all members that are still running, without leadership transfers.
func (c *Cluster) Stop() (err error) {
	c.stopping = true
	for _, m := range c.Members {
		err = errors.Join(err, m.Stop())
	}
	ports.Release(c.addresses)
	c.addresses = nil
	return err
}

// Stop stops the member's service, node and NATS server.
func (m *Member) Stop() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	for _, stop := range slices.Backward(m.stops) {
		if e := stop(ctx); e != nil {
			err = errors.Join(err, fmt.Errorf("stop %s: %w", m.Name, e))
		}
	}
	m.stops = nil
	return err
}

// Stopped reports whether Stop was called.
func (m *Member) Stopped() bool { return m.stops == nil }

// Logger returns a logger that writes to stderr if COORDD_TEST_LOG is set, and discards otherwise.
func Logger(name string) hclog.Logger {
	if os.Getenv("COORDD_TEST_LOG") == "" {
		return hclog.NewNullLogger()
	}
	return hclog.New(&hclog.LoggerOptions{Name: name, Level: hclog.Debug, Output: os.Stderr})
}
