package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coordd/coordd/internal/raft/fork"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Result is the result of an applied proposal.
type Result struct {
	Index uint64
	Term  uint64
	Value any // returned by StateMachine.Apply
}

// Node is a running member of a Raft cluster. Its methods are safe for concurrent use.
type Node struct {
	cfg              Config
	startupState     storage.State // log state at startup
	hasOnlySnapshots bool          // the log was empty at startup, but the snapshot store was not
	clock            clock
	in               *inbox
	loop             *loop // its fields may be accessed only on the loop
	append           *appender
	apply            *applier
	fetch            *fetcher
	snaps            *snapshotter // nil if snapshots are not enabled
	events           eventHub
	snapshotSender   *snapshotSender
	snapshotReceiver *snapshotReceiver
	announcer        *announcer
	discovery        *discoverer
	clusterCheck     *clusterCheck

	metadata   atomic.Pointer[map[string]string] // set by SetMetadata; if nil, cfg.Metadata applies
	versions   versionChecker
	witness    witness
	markSeen   chan struct{} // signals a new mark of a peer, or a new leader
	rejections rejectionLog
	freshness  freshness
	observed   atomic.Pointer[observedAddresses] // written only by the loop; may be nil
	waiters    sync.Pool                         // holds *waiter

	view            atomic.Pointer[view]
	status          atomic.Pointer[Status]
	commit          atomic.Uint64
	last            atomic.Uint64
	base            atomic.Uint64 // index before the first log entry
	announceStandby atomic.Bool   // Config.Standby, until the configuration records it
	leaderContact   atomic.Int64  // time of the leader's last message, in monotonic nanoseconds
	progressAt      atomic.Int64  // when the log last committed an entry or had none waiting
	version         atomic.Uint32 // highest command version that may be proposed
	joining         atomic.Pointer[joinProgress]
	clusterExists   atomic.Bool // the node joins instead of bootstrapping
	lacksSnapshots  atomic.Bool // a leader sent a snapshot, but snapshots are not enabled
	wasMember       atomic.Bool // set by sendJoin
	leadership      *conditionContext
	consensus       *conditionContext

	mirror          mirror
	applyingMembers atomic.Bool // ApplyMembers is running

	sentProposals     sentProposals
	receivedProposals receivedProposals

	ready chan struct{}

	ctx      context.Context // canceled when the node halts
	cancel   context.CancelFunc
	haltOnce sync.Once
	halted   chan struct{} // closed when shutdown begins
	cause    error         // reason for the shutdown; set before halted is closed
	done     chan struct{} // closed when shutdown is complete
	stopping atomic.Bool

	firstPanic atomic.Pointer[error] // lets Stop report a panic that follows the halt
}

// view is the state last published by the loop. Any goroutine may read it.
type view struct {
	soft   raft.SoftState
	config raft.Configuration // current configuration
	active raft.Configuration // last committed configuration
}

func (v *view) leaderName() string {
	m, _ := v.config.Member(v.soft.Leader)
	return m.Name
}

// Start starts a node on the configured log and transport. If Start fails, no goroutines are left
// running, subscriptions created in OnStart are closed, and the transport is closed if it was
// started. The caller still owns the log in that case.
//
// The only member of a cluster first probes the addresses in Config.Join and Config.Members, for at
// most five seconds. See [ErrOtherCluster].
//
// A node with an empty log does not bootstrap if Config.Snapshots holds a snapshot. The node waits
// for a leader, or Start returns [ErrNotEmpty] if the node has no other member or join address.
//
// A node stops if the leader's log conflicts with its committed entries, and Start then rejects its
// log. Both errors match badgerlog.ErrDiverged, with any implementation of storage.Log.
func Start(cfg Config) (*Node, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	n := &Node{
		cfg:          cfg,
		startupState: cfg.Log.State(),
		in:           newInbox(cfg.Limits),
		clock:        clock{origin: time.Now(), wall: cfg.WallClock},
		waiters:      sync.Pool{New: newWaiter},
		ready:        make(chan struct{}),
		markSeen:     make(chan struct{}, 1),
		halted:       make(chan struct{}),
		done:         make(chan struct{}),
		leadership:   newConditionContext(raft.ErrNotLeader),
		consensus:    newConditionContext(raft.ErrNotLeader),
	}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	if err := catchPanic(n.open); err != nil {
		n.cancel()
		n.events.close() // OnStart may have subscribed
		return nil, err
	}
	go n.run(n.loop)
	return n, nil
}

// open restores the node's state and starts the transport.
func (n *Node) open() error {
	if err := fork.Check(n.startupState.HardState.Term, n.startupState.HardState.Vote); err != nil {
		return err
	}
	if err := checkNewLog(&n.cfg, &n.startupState); err != nil {
		return err
	}
	if err := n.checkSnapshotsWithoutLog(); err != nil {
		return err
	}
	n.base.Store(n.startupState.Base.Last)
	from, err := restoreState(&n.cfg, &n.startupState)
	if err != nil {
		return err
	}
	if base := n.base.Load(); base > 0 && n.cfg.Snapshots == nil { // restored from a checkpoint
		return fmt.Errorf("%w, but followers need a snapshot for the entries up to index %d: set Config.Snapshots",
			ErrNoSnapshots, base)
	}
	if err := n.initVersionCheck(); err != nil {
		return err
	}
	l, err := newLoop(n, &from)
	if err != nil {
		return err
	}
	if n.clusterCheck, err = newClusterCheck(n, &from); err != nil {
		return err
	}
	n.initWorkers(&from)
	n.loop = l
	n.in.processUrgent = l.tryTurnInline
	l.publish(n.clock.now())
	if n.cfg.OnStart != nil {
		n.start()
	}
	l.setPeers() // before listening: a transport rejects unknown peers
	t := n.cfg.Transport
	if t == nil {
		return nil
	}
	if err := catchPanic(n.connect); err != nil {
		n.cancel()
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		return errors.Join(err, t.Close(ctx))
	}
	return nil
}

// connect starts the transport, and checks for another cluster before the node can commit anything.
func (n *Node) connect() error {
	if err := catchPanic(func() error { return n.cfg.Transport.Start(handler{n}) }); err != nil {
		return fmt.Errorf("failed to start the transport: %w", err)
	}
	return n.clusterCheck.beforeStart()
}

// start calls the OnStart hook, which may modify this node's metadata.
func (n *Node) start() {
	metadata := make(map[string]string, len(n.cfg.Metadata))
	maps.Copy(metadata, n.cfg.Metadata)
	n.cfg.OnStart(n, metadata)
	if n.cfg.Metadata != nil || len(metadata) > 0 {
		n.cfg.Metadata = maps.Clone(metadata) // the hook may have retained the map
	}
}

// initWorkers creates the background workers that the loop feeds.
func (n *Node) initWorkers(from *restored) {
	cfg := &n.cfg
	n.append = &appender{log: cfg.Log, queue: newQueue[pipeline.Item](),
		writer: pipeline.NewWriter(n.startupState.HardState, n.startupState.Last, cfg.Limits.AppendBytes),
		send:   n.send, report: n.in.wrote, fail: n.halt, observer: cfg.Observer, now: n.clock.now}
	n.append.committed.Store(n.startupState.HardState.Commit)
	n.apply = &applier{machine: cfg.StateMachine, queue: newQueue[job](), fail: n.halt, halted: n.halted, at: from.at,
		observer: cfg.Observer, advanced: func() { notify(n.in.ready) }, notifyBytes: cfg.Limits.MaxApplyBytes / 4,
		capturer: capturer{mode: cfg.Compaction, waitDurable: n.awaitDurable, now: n.clock.now,
			base: func(index uint64) { storeMax(&n.base, index) },
			open: func(m *raft.SnapshotMeta) (storage.SnapshotReader, error) { return cfg.Snapshots.Open(m.Index, m.Term) }}}
	n.apply.n = n
	n.apply.applied.Store(from.at.Index)
	_, n.apply.capturer.lagging = cfg.StateMachine.(Durable)
	if _, ok := cfg.StateMachine.(Snapshotter); ok && cfg.Snapshots != nil {
		n.snaps = newSnapshotter(n, from.snapshot, from.at.Index)
		n.apply.capturer.snaps = n.snaps
		n.apply.capturer.checkpointIndex = n.startupState.Base.Last
		n.apply.capturer.policy = cfg.CompactionPolicy
	}
	n.snapshotSender = newSnapshotSender(n)
	n.snapshotReceiver = &snapshotReceiver{n: n}
	n.announcer = newAnnouncer(n)
	n.discovery = newDiscoverer(n)
	n.fetch = &fetcher{
		log:    cfg.Log,
		queue:  newQueue[raft.FetchRequest](),
		report: n.fetched,
		fail:   n.halt,
		logger: cfg.Logger,
	}
}

// waiter adapts a callback to a blocking call. Waiters are pooled.
type waiter struct {
	outcome chan outcome
	done    func(Result, error)
}

type outcome struct {
	result Result
	err    error
}

func newWaiter() any {
	w := &waiter{outcome: make(chan outcome, 1)}
	w.done = func(r Result, err error) { w.outcome <- outcome{r, err} }
	return w
}

// Propose appends a command to the replicated log and waits until this member has applied it. The
// node retains data, so the caller must not modify it afterwards.
//
// [NotLeaderError], raft.ErrBusy, raft.ErrTooLarge and [ErrStopped] mean that the proposal had no
// effect. During a leader transfer, the error matches both raft.ErrBusy and raft.ErrTransferring.
// raft.ErrLeadershipLost and the context's error mean that the outcome is unknown.
func (n *Node) Propose(ctx context.Context, data []byte) (Result, error) {
	if err := ctx.Err(); err != nil {
		return Result{}, fmt.Errorf("failed to propose: %w", err)
	}
	w := n.waiters.Get().(*waiter)
	n.Submit(data, w.done)
	select {
	case o := <-w.outcome:
		n.waiters.Put(w)
		return o.result, o.err
	case <-ctx.Done():
		return Result{}, fmt.Errorf("stopped waiting for the proposal; outcome unknown: %w", ctx.Err())
	}
}

// Submit is the asynchronous form of Propose. done is called exactly once and must not block. On
// success it runs on the applier goroutine, right after the entry is applied. On failure it runs on
// another of the node's goroutines, never on the caller's.
func (n *Node) Submit(data []byte, done func(Result, error)) {
	if !n.in.propose(proposal{data, done}) {
		go runCallback(n, done, Result{}, ErrStopped)
	}
}

// Inspect runs f on the applier goroutine, between entries, so f may safely read the state machine.
// applied is the index of the last applied entry. Inspect returns false, and f does not run, if the
// node has stopped or too many calls are pending. Otherwise f runs unless the node stops first, so
// a caller that waits for f must also wait on Done.
func (n *Node) Inspect(f func(applied uint64)) bool {
	if n.apply.inspect.Add(1) <= int64(n.cfg.Limits.Inspects) && n.apply.queue.push(job{inspect: f}) {
		return true
	}
	n.apply.inspect.Add(-1)
	return false
}

// LeadershipContext returns a context that is active only while this member is the leader and has
// applied the first entry of its term. The context's cause gives the reason why leadership ended.
// If this member is not the leader, the returned context is already canceled.
func (n *Node) LeadershipContext() context.Context { return n.leadership.context() }

// ConsensusContext returns a context that is active while this member is the leader or is in
// contact with one. The context is canceled when no leader is known. A direct change from one
// leader to the next does not cancel it.
func (n *Node) ConsensusContext() context.Context { return n.consensus.context() }

// Events subscribes to state changes. The first event carries the current state. The node never
// blocks on a slow subscriber; it drops the oldest events instead. The channel is closed when the
// returned function is called or the node stops.
func (n *Node) Events() (<-chan Event, func()) { return n.events.subscribe() }

// ClusterTime returns the current cluster time, in nanoseconds since the cluster was created. It
// returns false if this member is not the leader. ClusterTime is lock-free.
func (n *Node) ClusterTime() (int64, bool) { return n.clock.clusterTime() }

// Lease reports whether this member holds the leader lease, which guarantees that no other member
// is currently the leader (rule 18). To serve a read from local state, read the state first and
// then check Lease. Lease is lock-free.
func (n *Node) Lease() bool { return n.clock.leased() }

// Ready returns a channel that is closed once this member is in the configuration and has caught up
// to a commit index obtained after it found a leader. WaitReady also reports why a node is not
// ready.
func (n *Node) Ready() <-chan struct{} { return n.ready }

// Alive checks that the node's event loop is responsive. It returns nil once the loop has run a
// turn, or the context's error if the context is done first. The check does not depend on a leader,
// the disk or any peer. If the node has failed, Alive returns the cause. A node that Stop has
// stopped counts as alive; use Done to wait for shutdown.
func (n *Node) Alive(ctx context.Context) error {
	turn := make(chan struct{})
	if !n.in.call(func(time.Duration) { close(turn) }) {
		return n.failure()
	}
	select {
	case <-turn:
		return n.failure()
	case <-n.halted:
		return n.failure()
	case <-ctx.Done():
		return fmt.Errorf("node event loop is unresponsive: %w", ctx.Err())
	}
}

// Done returns a channel that is closed when the node has stopped: all goroutines have exited, all
// callbacks have run, and the log and transport are closed.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns nil until the node begins to shut down. It then returns [ErrStopped] if Stop was
// called, or the error that stopped the node.
func (n *Node) Err() error {
	select {
	case <-n.halted:
		return n.cause
	default:
		return nil
	}
}

// notLeader returns the error for a leader-only operation called on a non-leader.
func (n *Node) notLeader() error {
	v := n.view.Load()
	e := &NotLeaderError{Leader: v.soft.Leader, LeaderName: v.leaderName()}
	if e.Leader == n.cfg.ID { // just elected or deposed; do not redirect to this member
		e.Leader = 0
		e.LeaderName = ""
	}
	return e
}

func (n *Node) clusterID() raft.ClusterID {
	if v := n.view.Load(); v != nil && !v.config.ClusterID.IsZero() {
		return v.config.ClusterID
	}
	return n.startupState.ClusterID
}

func (n *Node) send(ms []raft.Message) {
	if n.cfg.Transport != nil {
		n.cfg.Transport.Send(ms)
	}
}

func (n *Node) fetched(f fetched) {
	n.in.put(func(in *inputs) { in.fetched = append(in.fetched, f) })
}
