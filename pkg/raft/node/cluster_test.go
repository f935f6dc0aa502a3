package node

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
	"github.com/coordd/coordd/pkg/transport/inmem"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("net/http.(*conn).closeWriteAndWait"))
}

// virtual runs a parallel test in a synctest bubble, with virtual time.
func virtual(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, test)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// member is a node of a test cluster, with its dependencies.
type member struct {
	*Node
	id        raft.MemberID
	log       storage.Log
	disk      *faultyLog // wraps log
	machine   *fakeMachine
	messenger *spyMessenger
}

// cluster runs nodes in one process, with in-memory logs and network, until the test ends.
type cluster struct {
	t       testing.TB
	net     *inmem.Network
	members []raft.Member
	nodes   map[raft.MemberID]*member
	stores  map[raft.MemberID]*snapstore.Memory // snapshots survive restarts
	change  func(*Config)                       // modifies each node's Config
}

func newCluster(t testing.TB, size int) *cluster {
	c := &cluster{t: t, net: inmem.NewNetwork(), nodes: make(map[raft.MemberID]*member), stores: make(map[raft.MemberID]*snapstore.Memory)}
	for i := 1; i <= size; i++ {
		c.members = append(c.members, raft.Member{ID: raft.MemberID(i), Name: fmt.Sprintf("n%d", i), Address: fmt.Sprintf("host%d", i)})
	}
	t.Cleanup(c.stop)
	return c
}

// newClusterWithLeader starts a cluster and waits for its leader.
func newClusterWithLeader(t testing.TB, size int, change ...func(*Config)) (*cluster, *member) {
	t.Helper()
	c := newCluster(t, size)
	for _, change := range change {
		c.change = change
	}
	c.start()
	return c, c.leader()
}

// grown bootstraps a single-node cluster, and lets the nodes with IDs 2 through up join it.
func grown(t testing.TB, size, up int) (*cluster, *member) {
	t.Helper()
	c := newCluster(t, size)
	c.joining(1)
	one := c.startOne(1)
	c.leader(one)
	for id := 2; id <= up; id++ {
		<-c.startOne(raft.MemberID(id)).Ready()
	}
	c.voters(one, up)
	return c, one
}

// joining configures the given node to bootstrap the cluster, and all other nodes to join it.
func (c *cluster) joining(cold raft.MemberID) {
	c.change = func(cfg *Config) {
		address := fmt.Sprintf("host%d", cfg.ID)
		cfg.Address = address
		if cfg.ID == cold {
			cfg.Members = []raft.Member{{ID: cold, Name: cfg.Name, Address: address}}
			return
		}
		cfg.Members, cfg.Join = nil, []string{fmt.Sprintf("host%d", cold), "host1", "host2"}
	}
}

func (c *cluster) start() *cluster {
	c.t.Helper()
	for _, m := range c.members {
		c.startOne(m.ID)
	}
	return c
}

// startOne starts a node with an empty log.
func (c *cluster) startOne(id raft.MemberID) *member {
	c.t.Helper()
	return c.startOn(id, storage.NewMemory())
}

// restart restarts a node with its existing log.
func (c *cluster) restart(m *member) *member {
	c.t.Helper()
	return c.startOn(m.id, m.log.(*storage.Memory).Reopen())
}

func (c *cluster) startOn(id raft.MemberID, log storage.Log) *member {
	c.t.Helper()
	if left := c.stores[id]; left != nil {
		c.stores[id] = left.Reopen()
	} else {
		c.stores[id] = snapstore.NewMemory()
	}
	link := c.net.New(inmem.Config{Address: fmt.Sprintf("host%d", id)})
	m := &member{id: id, log: log, disk: &faultyLog{Log: log}, machine: &fakeMachine{}, messenger: &spyMessenger{Transport: link}}
	cfg := Config{ID: id, Name: fmt.Sprintf("n%d", id), Members: c.members, Log: m.disk, Snapshots: c.stores[id], StateMachine: m.machine,
		CheckQuorum: true, Transport: m.messenger, Limits: Limits{TrailingEntries: 10, CatchUpEntries: 10}}
	if testing.Verbose() {
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Name: cfg.Name, Level: hclog.Debug, Output: testWriter{c.t}})
	}
	if c.change != nil {
		c.change(&cfg)
	}
	n, err := Start(cfg)
	must(c.t, err)
	m.Node = n
	c.nodes[id] = m
	return m
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(p []byte) (int, error) {
	fmt.Printf("%s %s", time.Now().Format("05.000000"), p)
	return len(p), nil
}

// stop kills all running nodes.
func (c *cluster) stop() {
	for _, m := range c.nodes {
		m.disk.resume() // a failed test may have left the disk stalled
		m.kill()
	}
}

// kill stops a node without a leader transfer.
func (m *member) kill() {
	m.halt(ErrStopped)
	<-m.Done()
}

func (c *cluster) ctx() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	c.t.Cleanup(cancel)
	return ctx
}

// waitAny waits until one of the nodes emits a matching event, and returns that node.
func (c *cluster) waitAny(what string, nodes []*member, suits func(*member, Event) bool) *member {
	c.t.Helper()
	var cases []reflect.SelectCase
	for _, m := range nodes {
		events, cancel := m.Events()
		defer cancel()
		cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(events)})
	}
	timeout := time.NewTimer(testenv.Timeout)
	defer timeout.Stop()
	cases = append(cases, reflect.SelectCase{Dir: reflect.SelectRecv, Chan: reflect.ValueOf(timeout.C)})
	for {
		i, v, ok := reflect.Select(cases)
		switch {
		case i == len(nodes):
			for _, m := range nodes {
				c.t.Logf("node %d: %+v", m.id, m.Status())
			}
			c.t.Fatalf("no %s within %v", what, testenv.Timeout)
		case !ok:
			cases[i].Chan = reflect.ValueOf((chan Event)(nil))
		case suits(nodes[i], v.Interface().(Event)):
			return nodes[i]
		}
	}
}

func (c *cluster) running() (out []*member) {
	for _, m := range c.members {
		if n := c.nodes[m.ID]; n != nil && n.Err() == nil {
			out = append(out, n)
		}
	}
	return out
}

// leader waits until one of the given nodes, by default any running node, is the leader.
func (c *cluster) leader(among ...*member) *member {
	c.t.Helper()
	if len(among) == 0 {
		among = c.running()
	}
	return c.waitAny("leader", among, func(_ *member, e Event) bool { return e.Leading })
}

func (c *cluster) others(than *member) (out []*member) {
	for _, m := range c.running() {
		if m != than {
			out = append(out, m)
		}
	}
	return out
}

func (c *cluster) propose(m *member, data string) Result {
	c.t.Helper()
	r, err := m.Propose(c.ctx(), []byte(data))
	if err != nil {
		c.t.Fatalf("proposing %.20q to %d: %v", data, m.id, err)
	}
	return r
}

// barrier waits until a node has applied all committed entries.
func (c *cluster) barrier(m *member) uint64 {
	c.t.Helper()
	for {
		index, err := m.ReadBarrier(c.ctx())
		if err == nil {
			return index
		}
		if !retryable(err) {
			c.t.Fatalf("read barrier on %d: %v", m.id, err)
		}
		c.waitAny("contact with a leader", []*member{m}, func(_ *member, e Event) bool { return e.Leader != 0 })
	}
}

// voters waits until a node's current configuration is committed and has the given number of
// voters.
func (c *cluster) voters(m *member, want int) {
	c.t.Helper()
	err := m.await(c.ctx(), func() bool {
		return len(m.loop.active.Voters()) == want && m.loop.activeIndex == m.loop.configIndex
	})
	if err != nil {
		c.t.Fatalf("node %d does not see %d voters: %v, %+v", m.id, want, err, m.Status())
	}
}

// load proposes count commands of 2 kB each.
func (c *cluster) load(l *member, count int) {
	c.t.Helper()
	data := strings.Repeat(".", 2000)
	for i := range count {
		c.propose(l, fmt.Sprintf("%d%s", i, data))
	}
}

// same checks that all running nodes have applied the same entries, after a barrier on each.
func (c *cluster) same() []raft.Entry {
	c.t.Helper()
	var first []raft.Entry
	for i, m := range c.running() {
		c.barrier(m)
		es := m.machine.entries()
		if i == 0 {
			first = es
			continue
		}
		n := min(len(first), len(es))
		if !reflect.DeepEqual(first[:n], es[:n]) {
			c.t.Fatalf("node %d applied different entries", m.id)
		}
		if len(es) > len(first) {
			first = es
		}
	}
	return first
}

// ready waits until all running nodes are ready.
func (c *cluster) ready() {
	for _, m := range c.running() {
		<-m.Ready()
	}
}

// caughtUp waits until all running nodes have applied all committed entries.
func (c *cluster) caughtUp() {
	c.t.Helper()
	for _, m := range c.running() {
		c.barrier(m)
	}
}

// agree checks that all running nodes have the same commands, and the expected number of them,
// after a barrier on each.
func (c *cluster) agree(want int) {
	c.t.Helper()
	var first []string
	for i, m := range c.running() {
		c.barrier(m)
		_, kept := m.machine.state()
		if i == 0 {
			first = kept
		}
		if len(kept) != want || !slices.Equal(kept, first) {
			c.t.Fatalf("node %d holds %d commands, node %d %d, want %d", m.id, len(kept), c.running()[0].id, len(first), want)
		}
	}
}

// submit proposes a command and returns a channel for its result.
func (m *member) submit(data string) <-chan error { return m.submitAll(1, data) }

// submitAll proposes a command the given number of times.
func (m *member) submitAll(times int, data string) <-chan error {
	completed := make(chan error, times)
	for range times {
		m.Submit([]byte(data), func(_ Result, err error) { completed <- err })
	}
	return completed
}

// peer returns the leader's status for another member.
func (m *member) peer(id raft.MemberID) PeerStatus {
	peers := m.Status().Peers
	return peers[slices.IndexFunc(peers, func(p PeerStatus) bool { return p.ID == id })]
}
