package service

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/natsserver"
	"github.com/coordd/coordd/internal/protocol/verb"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/internal/service/peers"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// fakeNode is a node on which the test controls when entries are applied.
type fakeNode struct {
	sm    *StateMachine
	lease atomic.Bool

	version   atomic.Uint32 // command version that all members support
	held      atomic.Bool   // entries wait for release
	doubts    atomic.Bool   // read barriers fail
	reads     atomic.Int64  // number of read barriers requested
	skew      atomic.Int64  // wall clock offset, in nanoseconds
	skipped   atomic.Int64  // cluster time offset, in nanoseconds
	frozen    atomic.Bool   // the wall clock moves only by skew
	follows   atomic.Bool   // the status names n2 as the leader
	reject    atomic.Pointer[error]
	config    atomic.Pointer[raft.Configuration] // if nil, n1 is the only member
	proposed  atomic.Pointer[raft.Configuration] // follows config
	commits   atomic.Uint64                      // index of config
	peers     atomic.Pointer[[]node.PeerStatus]
	stays     atomic.Pointer[error] // error returned by TransferLeadership
	transfers atomic.Int64          // calls of TransferLeadership

	leading context.Context
	depose  context.CancelCauseFunc

	mu    sync.Mutex // guards the following fields and stands in for the applier goroutine
	index uint64
	began time.Time

	// Guards the following fields; separate from mu because apply callbacks may submit.
	in      sync.Mutex
	waiting []fakeEntry
	sizes   []int // command count of each submitted entry
}

type fakeEntry struct {
	data []byte
	done func(node.Result, error)
}

func newFakeNode(sm *StateMachine) *fakeNode {
	f := &fakeNode{sm: sm, began: time.Now()}
	f.version.Store(machine.CommandVersion)
	f.lease.Store(true)
	f.leading, f.depose = context.WithCancelCause(context.Background())
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applyLocked(raft.EntryNoOp, nil)
	return f
}

func (f *fakeNode) applyLocked(kind raft.EntryKind, data []byte) node.Result {
	f.index++
	v, err := f.sm.Apply(raft.Entry{Index: f.index, Term: 1, Time: f.now(), Wall: f.wall().UnixNano(), Kind: kind, Data: data})
	if err != nil {
		panic(err)
	}
	return node.Result{Index: f.index, Term: 1, Value: v}
}

func (f *fakeNode) now() int64 { return int64(time.Since(f.began)) + f.skipped.Load() }

func (f *fakeNode) wall() time.Time {
	now := time.Now()
	if f.frozen.Load() {
		now = f.began
	}
	return now.Add(time.Duration(f.skew.Load()))
}

// frozenWall stops the wall clock, so that a window of timestamps outlasts any stall.
func frozenWall(f *fakeNode, _ *Config) { f.frozen.Store(true) }

func (f *fakeNode) Submit(data []byte, done func(node.Result, error)) {
	cs, err := machine.DecodeCommands(data)
	if err != nil {
		panic(err)
	}
	if e := f.reject.Load(); e != nil {
		go done(node.Result{}, *e)
		return
	}
	f.in.Lock()
	defer f.in.Unlock()
	f.sizes = append(f.sizes, len(cs))
	f.waiting = append(f.waiting, fakeEntry{data, done})
	if !f.held.Load() {
		go f.release()
	}
}

// release applies the pending entries.
func (f *fakeNode) release() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.in.Lock()
	waiting := f.waiting
	f.waiting = nil
	f.in.Unlock()
	for _, e := range waiting {
		e.done(f.applyLocked(raft.EntryCommand, e.data), nil)
	}
}

// resume applies the pending entries and stops holding new ones.
func (f *fakeNode) resume() {
	f.held.Store(false)
	f.release()
}

func (f *fakeNode) entries() []int {
	f.in.Lock()
	defer f.in.Unlock()
	return append([]int(nil), f.sizes...)
}

func (f *fakeNode) SubmitRead(done func(uint64, error)) {
	f.reads.Add(1)
	if f.doubts.Load() {
		go done(0, raft.ErrLeadershipLost)
		return
	}
	go func() { f.mu.Lock(); defer f.mu.Unlock(); done(f.index, nil) }()
}

func (f *fakeNode) Inspect(g func(uint64)) bool {
	go func() { f.mu.Lock(); defer f.mu.Unlock(); g(f.index) }()
	return true
}

func (f *fakeNode) LeadershipContext() context.Context { return f.leading }
func (f *fakeNode) Events() (<-chan node.Event, func()) {
	ch := make(chan node.Event)
	return ch, func() {}
}
func (f *fakeNode) Status() node.Status {
	proposed, index := f.proposed.Load(), f.commits.Load() // before config, which commit stores first
	config := f.config.Load()
	if config == nil {
		config = &raft.Configuration{Members: []raft.Member{{ID: 1, Name: "n1", Version: f.version.Load()}}}
	}
	st := node.Status{ID: 1, Name: "n1", Role: raft.Leader, Term: 1, Leader: 1, LeaderName: "n1", ClusterID: raft.ClusterID{1},
		Active: *config, ActiveIndex: index, Durable: 1}
	if proposed != nil && proposed != config {
		st.Proposed = proposed
		st.ProposedIndex = index + 1
	}
	if f.follows.Load() {
		st.Role, st.Leader, st.LeaderName = raft.Follower, 2, "n2"
	}
	if peers := f.peers.Load(); peers != nil {
		st.Peers = *peers
	}
	return st
}

// commit activates a configuration.
func (f *fakeNode) commit(c *raft.Configuration) {
	f.config.Store(c)
	f.commits.Add(1)
	f.proposed.Store(nil)
}

func (f *fakeNode) LowestVersion() uint32 {
	st := f.Status()
	return versioncheck.Lowest(f.ClusterVersion(), peers.EffectiveConfig(&st).Members)
}
func (f *fakeNode) ClusterTime() (int64, bool) { return f.now(), true }
func (f *fakeNode) ClusterVersion() uint32     { return f.version.Load() }
func (f *fakeNode) Lease() bool                { return f.lease.Load() }
func (f *fakeNode) TransferLeadership(context.Context, raft.MemberID) error {
	f.transfers.Add(1)
	if why := f.stays.Load(); why != nil {
		return *why
	}
	return node.ErrTransferFailed
}

// bench is a service on a fake node with a client.
type bench struct {
	*user
	node *fakeNode
	s    *Service
	seen *counts
}

// counts is an Observer.
type counts struct {
	noObserver
	duplicates, quota, listings atomic.Int64
}

func (c *counts) RequestDone(op, _ string, _ time.Duration) {
	if op == "lock.list" {
		c.listings.Add(1)
	}
}

func (c *counts) DuplicateRequest()   { c.duplicates.Add(1) }
func (c *counts) QuotaRefused(string) { c.quota.Add(1) }

// newBench returns a bench whose service is serving.
func newBench(t testing.TB, l Limits, tm Timing, tunes ...func(*fakeNode, *Config)) *bench {
	t.Helper()
	b := startBench(t, l, tm, tunes...)
	testenv.Eventually(t, "service", b.s.Serving)
	return b
}

func startBench(t testing.TB, l Limits, tm Timing, tunes ...func(*fakeNode, *Config)) *bench {
	t.Helper()
	srv, err := natsserver.Start(natsserver.Config{Name: "n1", ClusterName: "test", Listen: "127.0.0.1:0"})
	check(t, err)
	sm := NewStateMachine(machine.NewReplica())
	b := &bench{node: newFakeNode(sm), seen: &counts{}}
	// A stall must not time out a write: the connection would drop the response.
	conn, err := srv.Connect(natsserver.ConnOptions{Name: "n1", Options: []nats.Option{nats.FlusherTimeout(testenv.Timeout)}})
	check(t, err)
	// A stall must not look like a loss of NATS, which would add log entries.
	tm.NATSLost = cmp.Or(tm.NATSLost, time.Hour)
	cfg := Config{Node: b.node, StateMachine: sm, Conn: conn, Name: "n1", ClusterName: "test", Limits: l, Timing: tm, Observer: b.seen, Interest: srv.Interest,
		WallClock: b.node.wall}
	for _, f := range tunes {
		f(b.node, &cfg)
	}
	b.s, err = New(cfg)
	check(t, err)
	check(t, b.s.Start())
	b.user = connect(t, srv.ClientURL())
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
		defer cancel()
		b.node.resume()
		b.Conn.Close()
		if err := b.s.Stop(ctx); err != nil {
			t.Error(err)
		}
		conn.Close()
		cancel() // skips the lame-duck period, which takes longer than most tests
		if err := srv.Stop(ctx); err != nil && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	})
	return b
}

// inFlight returns the number of requests that the leader has admitted and not completed.
func (b *bench) inFlight() int { return b.s.admission.InFlight(verb.Client) }

// send publishes a request with inbox as its reply subject.
func (b *bench) send(inbox, subject, body string) {
	b.T.Helper()
	check(b.T, b.Conn.PublishRequest(base+subject, inbox, []byte(body)))
}

func (b *bench) request(subject, body string) object {
	b.T.Helper()
	return b.Once(base+subject, body)
}

// queued waits until the service has handled every request sent to subject. It relies on one
// goroutine handling those of one priority in order, and rejecting a malformed request immediately.
func (b *bench) queued(subject string) {
	b.T.Helper()
	b.request(subject, `{`).Coded(b.T, "BAD_REQUEST")
}
