package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/crypto/bcrypt"

	"github.com/coordd/coordd/pkg/client"
)

const coorddConfig = "3 nodes, defaults (election 150 to 300 ms, every write synced), embedded NATS, put: " +
	"a committed sequence allocation of one, get: linearizable lock.get, id: " +
	"one committed allocation per request, order strict"

// The NATS ports of node 0, for clients and for routes.
const (
	coorddNATSPort  = 26222
	coorddRoutePort = 26240
)

// followerReads makes each node serve its own clients' reads.
var followerReads []client.Option

type coorddSys struct {
	procs
	options []client.Option
	flags   []string // additional flags of coordd serve

	appLogin []nats.Option // replaces the password of appUser
}

func (s *coorddSys) nats(n int) string    { return "nats://" + s.addr(coorddNATSPort+n) }
func (s *coorddSys) httpURL(n int) string { return s.url(s.addr(26250 + n)) }
func (s *coorddSys) protocol() string     { return "coordd" }
func (s *coorddSys) usersFile() string    { return filepath.Join(s.dir, "users.yaml") }

func (s *coorddSys) scriptAddress(n int) string { return s.httpURL(n) }

func passwordHash() ([]byte, error) {
	return bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
}

// prepare writes the users of a secure cluster.
func (s *coorddSys) prepare() error {
	if !s.secure() {
		return nil
	}
	hash, err := passwordHash()
	if err != nil {
		return err
	}
	const users = `users:
  - {user: %[1]s, password: %[3]q, admin: true}
  - {user: %[2]s, password: %[3]q, namespaces: [default]}
`
	return os.WriteFile(s.usersFile(), fmt.Appendf(nil, users, adminUser, appUser, hash), 0o600)
}

// login returns the NATS options of a user.
func (s *coorddSys) login(user string) []nats.Option {
	if !s.secure() {
		return nil
	}
	if user == appUser && s.appLogin != nil {
		return s.appLogin
	}
	return []nats.Option{nats.Secure(s.tls.Clone()), nats.UserInfo(user, password), client.PrivateInbox}
}

// urls returns the nodes' NATS URLs in random order, but with the given node first unless it is -1.
func (s *coorddSys) urls(first int) string {
	var urls []string
	if first >= 0 {
		urls = append(urls, s.nats(first))
	}
	for _, n := range rand.Perm(3) {
		if n != first {
			urls = append(urls, s.nats(n))
		}
	}
	return strings.Join(urls, ",")
}

// routes returns the URLs of the NATS routes from node n.
func (s *coorddSys) routes(n int) (urls []string) {
	for i := range 3 {
		if i != n {
			urls = append(urls, "nats://"+s.peerAddr(coorddRoutePort+i))
		}
	}
	return urls
}

func (s *coorddSys) Restart(_ context.Context, n int) error {
	natsFlags := []string{"--nats-listen", s.addr(coorddNATSPort + n),
		"--nats-cluster-listen", s.addr(coorddRoutePort + n), "--nats-routes", strings.Join(s.routes(n), ",")}
	if s.secure() {
		natsFlags = append(natsFlags, "--nats-users", s.usersFile())
	}
	return s.serve(n, natsFlags...)
}

// serve starts node n.
func (s *coorddSys) serve(n int, natsFlags ...string) error {
	var peers []string
	for i := range 3 {
		peers = append(peers, fmt.Sprintf("n%d=%s", i, s.peerAddr(26230+i)))
	}
	args := []string{"serve", "--name", fmt.Sprintf("n%d", n), "--cluster", "peerbench",
		"--data-dir", s.nodeDir(n),
		"--peer-listen", s.addr(26230 + n), "--peers", strings.Join(peers, ","),
		"--http-listen", s.addr(26250 + n), "--log-level", "warn"}
	if s.secure() {
		cert, key := s.keyPair(n)
		args = append(args, "--node-tls-cert", cert, "--node-tls-key", key, "--node-tls-ca", s.caFile())
	}
	if s.profiled {
		args = append(args, "--pprof")
	}
	return s.start(n, binPath("coordd"), slices.Concat(args, natsFlags, s.flags)...)
}

func (s *coorddSys) Leader(context.Context) (int, error) {
	for n := range s.PIDs() {
		nc, err := nats.Connect(s.nats(n), append(s.login(adminUser), nats.NoReconnect())...)
		if err != nil {
			continue
		}
		msg, err := nc.Request(fmt.Sprintf("coord.node.v1.n%d.status", n), []byte("{}"), time.Second)
		nc.Close()
		if err != nil {
			continue
		}
		var st struct {
			Role string `json:"role"`
		}
		if json.Unmarshal(msg.Data, &st) == nil && st.Role == "leader" {
			return n, nil
		}
	}
	return -1, nil
}

func (s *coorddSys) NewClient(ctx context.Context) (Client, error) { return s.dial(ctx, -1, busyTTL) }

func (s *coorddSys) newClientAt(ctx context.Context, node int) (Client, error) {
	if len(s.options) > 0 {
		node = -1 // follower reads need clients on all nodes
	}
	return s.dial(ctx, node, busyTTL)
}

func (s *coorddSys) newIdleClient(ctx context.Context, node int) (Client, error) {
	return s.dial(ctx, node, idleTTL)
}

func (s *coorddSys) dial(ctx context.Context, first int, ttl time.Duration) (Client, error) {
	// The client does not expose its NATS connection, whose counters reveal unanswered requests.
	conns := make(chan *nats.Conn, 1)
	capture := nats.ConnectHandler(func(nc *nats.Conn) { conns <- nc })
	natsOptions := append(s.login(appUser), nats.DontRandomize(), capture)
	options := append([]client.Option{client.WithTTL(ttl), client.WithNATSOptions(natsOptions...)}, s.options...)
	c, err := client.Connect(ctx, s.urls(first), options...)
	if err != nil {
		return nil, err
	}
	select {
	case nc := <-conns:
		return &coorddClient{c: c, nc: nc, held: map[string]*client.Lock{}}, nil
	case <-time.After(10 * time.Second):
		c.Close()
		return nil, errors.New("the client did not report its NATS connection")
	}
}

type coorddClient struct {
	c      *client.Client
	nc     *nats.Conn
	shared bool // c is shared and not owned
	held   map[string]*client.Lock
	seqs   map[string]*client.Sequence
	probe  *client.Lock
}

func (c *coorddClient) Acquire(ctx context.Context, lock string) (uint64, error) {
	l, err := c.c.Lock(ctx, lock)
	if err != nil {
		return 0, err
	}
	c.held[lock] = l
	return l.Fence(), nil
}

func (c *coorddClient) Release(ctx context.Context, lock string, _ uint64) error {
	l := c.held[lock]
	if l == nil {
		return fmt.Errorf("not held")
	}
	return l.Unlock(ctx)
}

// asyncUnlocker is asserted at run time, so that the driver also builds with older clients.
type asyncUnlocker interface{ UnlockAsync() }

func (c *coorddClient) canReleaseAsync() bool {
	_, ok := any((*client.Lock)(nil)).(asyncUnlocker)
	return ok
}

func (c *coorddClient) releaseAsync(lock string) { any(c.held[lock]).(asyncUnlocker).UnlockAsync() }

func (c *coorddClient) holds(lock string) bool { return c.held[lock].Context().Err() == nil }

func (c *coorddClient) waiters(ctx context.Context, lock string) (int, error) {
	info, err := c.c.LockInfo(ctx, lock)
	return info.Waiting, err
}

func (c *coorddClient) pendingRequests() int64 {
	stats := c.nc.Stats()
	return int64(stats.OutMsgs) - int64(stats.InMsgs)
}

// NextID sends one request per ID: a strict sequence is never served from a cached range.
func (c *coorddClient) NextID(ctx context.Context, name string) (uint64, error) {
	if c.seqs == nil {
		c.seqs = map[string]*client.Sequence{}
	}
	s := c.seqs[name]
	if s == nil {
		var err error
		if s, err = c.c.Sequence(ctx, name, client.Strict()); err != nil {
			return 0, err
		}
		c.seqs[name] = s
	}
	n, err := s.Next(ctx)
	return uint64(n), err
}

// Put commits a small command: coordd has no key-value store.
func (c *coorddClient) Put(ctx context.Context, _ string, _ []byte) error {
	_, err := c.NextID(ctx, "put")
	return err
}

// Get is a linearizable read that checks whether the lock is still held with this fencing token.
func (c *coorddClient) Get(ctx context.Context, key string) ([]byte, error) {
	if c.probe == nil {
		l, err := c.c.Lock(ctx, fmt.Sprintf("%s-%p", key, c))
		if err != nil {
			return nil, err
		}
		c.probe = l
	}
	return val100, c.probe.Verify(ctx)
}

func (c *coorddClient) Join() Client {
	return &coorddClient{c: c.c, nc: c.nc, shared: true, held: map[string]*client.Lock{}}
}

func (c *coorddClient) Close() {
	if !c.shared {
		c.c.Close()
	}
}
