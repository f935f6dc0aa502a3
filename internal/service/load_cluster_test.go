//go:build load

// The load tests run three members in this process, configured as in the daemon but without NATS:
// real nodes over loopback TCP, Badger logs and snapshot files on disk, and the replicated machine.
// Each test prints its statistics in one block, and fails if any operation was lost.

package service_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/inproc"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport/tcp"
)

var (
	flagLocks     = flag.Int("load.locks", 1_000_000, "locks that are held while snapshots are taken")
	flagSessions  = flag.Int("load.sessions", 10_000, "sessions that hold them")
	flagRounds    = flag.Int("load.rounds", 3, "rounds of snapshots, of which medians are printed")
	flagCommands  = flag.Int("load.commands", 10_000_000, "commands that are written while one member is away")
	flagBehind    = flag.Int("load.behind", 1_000_000, "entries that a follower is behind")
	flagProposers = flag.Int("load.proposers", 64, "number of proposers, each with one command in flight")
)

// loadCluster holds three members and their load statistics.
type loadCluster struct {
	t       *testing.T
	list    []raft.Member
	members []*loadMember
	tune    func(*node.Config)
	meter   *meter
	ctx     context.Context // cancelled when the test ends

	leading atomic.Pointer[loadMember] // the last known leader
	retried retries
	granted atomic.Uint64 // successful acquires across all clients
	given   atomic.Uint64 // successful releases
}

// loadMember is one member. Its directory and counters survive restarts.
type loadMember struct {
	c       *loadCluster
	place   int // index in members
	id      raft.MemberID
	name    string
	dir     string
	machine *timedMachine
	running atomic.Pointer[node.Node] // nil while stopped
	seen    observed
}

// startLoad starts three members, applying tune to each configuration, and waits for a leader.
func startLoad(t *testing.T, tune func(*node.Config)) *loadCluster {
	t.Helper()
	old := debug.SetGCPercent(75) // same as the daemon
	t.Cleanup(func() { debug.SetGCPercent(old) })
	ctx, cancel := context.WithCancel(context.Background())
	c := &loadCluster{t: t, tune: tune, meter: newMeter(), ctx: ctx}
	listeners := make([]net.Listener, loadMembers)
	for i := range listeners {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testenv.Must(t, err)
		listeners[i] = l
		m := raft.Member{ID: raft.MemberID(i + 1), Name: fmt.Sprintf("n%d", i+1), Address: l.Addr().String()}
		c.list = append(c.list, m)
		c.members = append(c.members, &loadMember{c: c, place: i, id: m.ID, name: m.Name, dir: t.TempDir(),
			seen: observed{meter: c.meter, member: i}})
	}
	t.Cleanup(c.stop)
	t.Cleanup(cancel) // stop the clients first
	for i, m := range c.members {
		m.start(tcp.Config{Listener: listeners[i]})
	}
	c.leader()
	return c
}

// start opens the member's directory and runs a node on it.
func (m *loadMember) start(way tcp.Config) {
	t := m.c.t
	t.Helper()
	log, err := badgerlog.Open(badgerlog.Options{Dir: m.dir, ClusterName: "load", Member: m.id, MemberName: m.name})
	testenv.Must(t, err)
	snaps, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(m.dir, "snapshots")})
	testenv.Must(t, err)
	transport, err := tcp.New(way)
	testenv.Must(t, err)
	m.machine = &timedMachine{StateMachine: service.NewStateMachine(machine.NewReplica()), meter: m.c.meter, member: m.place}
	cfg := node.Config{ID: m.id, Name: m.name, Members: m.c.list, Log: log, Snapshots: snaps, Transport: transport,
		StateMachine: m.machine, CheckQuorum: true, ClusterHash: [16]byte{1}, Observer: &m.seen, Logger: inproc.Logger(m.name)}
	if m.c.tune != nil {
		m.c.tune(&cfg)
	}
	n, err := node.Start(cfg)
	testenv.Must(t, err)
	m.running.Store(n)
}

// leads reports whether the member is the leader.
func (m *loadMember) leads() bool {
	n := m.node()
	return n != nil && n.LeadershipContext().Err() == nil
}

// node returns the running node, or nil.
func (m *loadMember) node() *node.Node { return m.running.Load() }

// restart starts a stopped member.
func (m *loadMember) restart() {
	m.c.t.Helper()
	m.start(tcp.Config{Listen: m.c.list[m.place].Address})
}

// stop stops the node and returns its last log index.
func (m *loadMember) stop() (last uint64) {
	n := m.running.Swap(nil)
	if n == nil {
		return 0
	}
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	if err := n.Stop(ctx); err != nil {
		m.c.t.Errorf("stopping %s: %v", m.name, err)
	}
	return n.Status().Last
}

func (c *loadCluster) stop() {
	for _, m := range c.members {
		_ = m.stop()
	}
}

// running returns the running members.
func (c *loadCluster) running() (out []*loadMember) {
	for _, m := range c.members {
		if m.node() != nil {
			out = append(out, m)
		}
	}
	return out
}

// leader waits for a leader and returns it.
func (c *loadCluster) leader() *loadMember {
	c.t.Helper()
	if m := c.leading.Load(); m != nil && m.leads() {
		return m
	}
	var found *loadMember
	c.await(testenv.Timeout, "a leader", func() bool {
		for _, m := range c.running() {
			if m.leads() {
				found = m
			}
		}
		return found != nil
	})
	c.leading.Store(found)
	return found
}

// follower returns a running follower.
func (c *loadCluster) follower() *loadMember {
	c.t.Helper()
	l := c.leader()
	for _, m := range c.running() {
		if m != l {
			return m
		}
	}
	c.t.Fatal("no follower runs")
	return nil
}

// leaderships returns the number of leaderships. More than one means that the host was busy enough
// to trigger elections.
func (c *loadCluster) leaderships() (n int) {
	for _, m := range c.members {
		_, _, led := m.seen.counts()
		n += led
	}
	return n
}

// await polls ok for at most timeout, and fails the test as soon as a node fails.
func (c *loadCluster) await(timeout time.Duration, what string, ok func() bool) {
	c.t.Helper()
	testenv.Must(c.t, testenv.PollFor(timeout, what, func() error {
		if ok() {
			return nil
		}
		for _, m := range c.running() {
			if err := m.node().Err(); err != nil {
				c.t.Fatalf("%s ended while waiting for %s: %v", m.name, what, err)
			}
		}
		return errors.New("the condition is false")
	}))
}

// state summarizes a member's machine at an index.
type state struct {
	index  uint64
	hash   [32]byte
	counts machine.Counts
}

// state reads a member's machine. Only entries already in flight may be applied meanwhile.
func (m *loadMember) state() (s state, err error) {
	views := make(chan machine.Reader, 1)
	if !m.node().Inspect(func(uint64) { views <- m.machine.Machine().View() }) {
		return s, errors.New("failed to inspect the state machine")
	}
	select {
	case v := <-views:
		return state{v.Index(), v.Hash(), v.Counts()}, nil
	case <-m.node().Done():
		return s, m.node().Err()
	}
}

// same waits until all members have applied the whole log. It fails unless their state hashes match
// and the grant and release counts equal those reported to clients. Nothing may be proposed
// meanwhile.
func (c *loadCluster) same() state {
	c.t.Helper()
	if _, err := c.leader().node().ReadBarrier(c.ctx); err != nil {
		c.t.Fatal(err)
	}
	last := c.leader().node().Status().Last
	var first state
	for i, m := range c.members {
		c.await(testenv.Timeout, m.name+" to have applied all", func() bool { return m.node().Status().Applied >= last })
		s, err := m.state()
		testenv.Must(c.t, err)
		if i == 0 {
			first = s
		} else if s != first {
			c.t.Errorf("%s holds %x at index %d, %s %x at index %d", m.name, s.hash[:8], s.index, c.members[0].name, first.hash[:8], first.index)
		}
	}
	if granted, given := c.granted.Load(), c.given.Load(); first.counts.Grants != granted || first.counts.Releases != given {
		c.t.Errorf("got %d grants and %d releases, but clients saw %d and %d", first.counts.Grants, first.counts.Releases, granted, given)
	}
	return first
}
