package sim

import (
	"encoding/binary"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// node is one data directory and its process: a real Raft core on a simulated disk and clock.
// Replacing a member creates a new node.
type node struct {
	w              *world
	id             raft.MemberID
	flags          []raft.Member // bootstrap members; nil if the node joins
	incarnation    raft.Incarnation
	rnd            stream        // for the core, the clock and spontaneous actions
	rate           float64       // clock rate relative to virtual time
	shown, shownAt time.Duration // a clock reading and its virtual time
	wallOff        time.Duration // wall clock error
	wallUnset      bool          // the wall clock is unset
	lag            time.Duration // timer delay
	snapshotEvery  uint64        // entries between snapshots
	rounds         int           // learner catch-up rounds that it allows as leader
	keepsState     bool          // the state machine persists its own state
	gone           bool          // the directory is permanently gone
	// Why the directory was rejected; the node stays down until an operator intervenes.
	openErr            error
	held               bool // the current fault persists despite scheduled healing
	campaignsSuspended bool // not campaigning because the disk is stalled

	core     *raft.Core    // nil while down
	timeout  time.Duration // minimum election timeout of this process
	life     int           // incremented by each start and crash
	soft     raft.SoftState
	contacts uint32 // bit set of the member IDs that the core wants connections to
	disk     disk
	writer   pipeline.Writer
	log      segment // the core's log, including entries that are not durable
	configs  []*configEntry
	// unchecked lists the configurations that this node appended as leader in this turn.
	unchecked    []*configEntry
	machine      machine
	handed       uint64 // last entry handed out for applying
	applyAt      time.Duration
	saving       bool // a snapshot is in progress
	frozen       bool
	thaws        int
	blindUntil   time.Duration // see blind
	suspendedFor time.Duration // total time that the monotonic clock has missed
	deferred     []func()
	tick         uint64 // generation of the current timer

	voteRequests [maxID + 1]voteRequest
	sessions     [maxID + 1]session
	pending      pipeline.Proposals[proposal]
	deciding     []pipeline.Proposal[proposal] // proposals resolved by the entries being applied
	renewals     policy.Renewals               // keepalives in pending and deciding
	marks        [maxID + 1]peerMark           // log positions observed for each peer
	met          [maxID + 1]int                // each peer's life at the last handshake
	reads        []pendingRead
	indexedReads []indexedRead
	reading      reading
	program      program
	leadership   *leadership        // nil unless the service considers this node the leader
	recent       []replicated.Event // most recent events
	reserved     int64              // end of the reserved timestamps before the last applied entry
	readID       uint64
	lastAckAt    time.Duration

	promisedUntil time.Duration // clock reading at which the promise to a leader expires
	handovers     policy.Attempts
}

// newNode replaces a member's directory with an empty one. It does not start the node.
func (w *world) newNode(id raft.MemberID, flags []raft.Member) *node {
	if old := w.byID[id]; old != nil {
		old.stop()
		old.gone = true
		old.disk.keepForTheRecord(raft.Incarnation{})
		for _, h := range old.disk.lost {
			w.lostLogs[id] = append(w.lostLogs[id], held{old.incarnation, h.log})
		}
	}
	w.born[id]++
	which := uint64(id)<<32 | w.born[id]
	n := &node{w: w, id: id, flags: flags, rnd: newStream(w.opt.Seed, "node", which)}
	n.disk.rnd = newStream(w.opt.Seed, "disk", which)
	n.disk.markRnd = newStream(w.opt.Seed, "mark", which)
	n.disk.part = 2 + n.disk.rnd.intn(20)
	n.disk.wal.size = int64(16+n.disk.rnd.intn(48)) * ledger.BlockBytes
	n.rate = n.drawRate(&n.rnd)
	n.shown, n.shownAt = n.rnd.between(0, time.Hour), w.now
	n.setWallRight()
	n.snapshotEvery = 20 + n.rnd.below(300)
	n.rounds, n.keepsState = 1+n.rnd.intn(10), n.rnd.chance(3)
	binary.BigEndian.PutUint64(n.incarnation[:], uint64(id))
	binary.BigEndian.PutUint64(n.incarnation[8:], n.rnd.next()|1)
	n.restoreConfigs()
	n.install(which)
	w.byID[id] = n
	w.nodes = w.nodes[:0]
	for _, o := range w.byID {
		if o != nil {
			w.nodes = append(w.nodes, o)
		}
	}
	return n
}

func (n *node) awake() bool { return n.core != nil && !n.frozen }

// whenAwake runs f now, or when the node thaws. A crash discards f.
func (n *node) whenAwake(f func()) {
	switch {
	case n.core == nil:
	case n.frozen:
		n.deferred = append(n.deferred, f)
	default:
		f()
	}
}

// later runs f after d, once the node is awake. A crash discards f.
func (n *node) later(d time.Duration, f func()) {
	life := n.life
	n.w.after(d, func() {
		if life == n.life {
			n.whenAwake(func() {
				if life == n.life {
					f()
				}
			})
		}
	})
}

func (n *node) start() {
	if n.core != nil || n.gone || n.held || n.openErr != nil {
		return
	}
	n.life++
	w, d := n.w, &n.disk
	st, ok := n.open()
	if !ok {
		if n.rnd.chance(4) {
			w.after(n.rnd.between(time.Second, 5*time.Second), n.putBack)
		}
		return
	}
	r := n.restored(&st)
	var cluster raft.ClusterID
	binary.BigEndian.PutUint64(cluster[:], n.rnd.next())
	core, err := raft.New(raft.Config{
		ID: n.id, Members: n.flags, Incarnation: n.incarnation, NewClusterID: cluster,
		ElectionTimeoutMin: w.timeout, ElectionTimeoutMax: 2 * w.timeout, HeartbeatThreshold: 0.5,
		CheckQuorum: w.checkQuorum, DriftBound: w.driftBound, WarmupRounds: n.rounds,
		MaxInflightBytes: 4 * w.messageBytes, MaxMessageBytes: w.messageBytes, MaxUncommittedBytes: 64 << 10, MaxApplyBytes: 8 << 10, MaxTailBytes: 4 << 10,
		Rand: n.rnd.below, HoldBootstrap: n.probesCluster(&r),
	}, r, n.clock())
	if err != nil {
		w.fail("node %d failed to start: %v", n.id, err)
	}
	w.note("node %d starts: term %d base %d last %d/%d, applied %d, mark %v", n.id, d.hard.Term, d.base, r.Last, r.LastTerm, r.Applied, d.mark)
	n.core, n.frozen, n.deferred, n.timeout = core, false, nil, w.timeout
	n.writer = pipeline.NewWriter(d.hard, r.Last, w.capacity.writeBytes<<n.rnd.intn(9))
	n.soft = raft.SoftState{Term: d.hard.Term, Commit: 0, Last: r.Last}
	n.applyAt, n.saving, n.campaignsSuspended = w.now, false, false
	n.renewals = policy.Renewals{}
	n.pending, n.deciding, n.reads, n.indexedReads = pipeline.Proposals[proposal]{}, nil, nil, nil
	n.reading = reading{}
	n.marks, n.met = [maxID + 1]peerMark{}, [maxID + 1]int{}
	n.log = segment{d.base, d.baseRef, slices.Clone(d.refs)}
	n.restoreConfigs()
	n.noteContacts()
	n.openGate()
	n.promisedUntil = n.clock() + r.HardState.Promise
	w.reportToAll(n, true)
	if n.probesCluster(&r) {
		n.startProbing()
	}
	n.turn()
}

// restored returns the state that the daemon's storage would recover, and restores the state
// machine.
func (n *node) restored(st *storage.State) raft.Restored {
	d, w := &n.disk, n.w
	r := raft.Restored{HardState: st.HardState, Base: st.Base, First: st.First, Last: st.Last, LastTerm: st.LastTerm, Runs: st.Runs,
		Config: st.Config, ConfigPrev: st.ConfigPrev, Recovering: st.Recovering}
	if tail := len(d.refs); tail > 0 {
		if n.rnd.chance(2) {
			tail = 1 + n.rnd.intn(tail) // the rest must be fetched
		}
		for i := st.Last - uint64(tail) + 1; i <= st.Last; i++ {
			r.Tail = append(r.Tail, *d.entry(i))
		}
	}
	// Ignore snapshots that were received but not installed; the log does not continue from them.
	n.machine = newMachine(n.flags)
	if s := d.snap; s != nil {
		r.Snapshot, n.machine = &s.meta, s.load(w)
		n.checkHash()
	}
	if m := d.machine; m != nil && m.applied > n.machine.applied && m.applied <= d.segment.last() {
		if at, _ := d.segment.at(m.applied); at.term == m.term {
			n.machine = *m // take ownership of the saved state
			d.machine = nil
			w.operated("restart from the state machine's own state")
		}
	}
	r.Applied, n.handed = n.machine.applied, n.machine.applied
	return r
}

// stop crashes the process and its host, so unsynced writes are lost.
func (n *node) stop() {
	if n.core == nil {
		return
	}
	n.w.note("node %d crashes", n.id)
	n.core, n.frozen, n.deferred = nil, false, nil
	n.life++
	n.soft = raft.SoftState{}
	n.leadership, n.recent = nil, nil
	n.w.reportCrash(n)
	n.crash()
	n.disk.machine = nil
	if n.keepsState {
		m := n.machine
		n.disk.machine = &m
	}
}

// turn processes the core's output in the same order as the daemon.
func (n *node) turn() {
	w := n.w
	out := n.core.Output()
	if out.Append != nil {
		n.append(out.Append)
	}
	n.checkState(out.State)
	for i := range out.Send {
		n.emit(&out.Send[i])
	}
	n.flushAll()
	if out.Append != nil {
		n.write(pipeline.Item{Batch: *out.Append})
	}
	if out.Restore != nil {
		n.restore(out.Restore)
	}
	if len(out.Apply) > 0 {
		n.apply(out.Apply)
	}
	n.pending.Lose(&out.State, lost)
	if k := n.pending.Len(); k > 0 && out.State.Role != raft.Leader {
		w.fail("node %d is no longer the leader but has %d unresolved proposals", n.id, k)
	}
	for _, r := range out.Reads {
		n.readDone(r)
	}
	for _, f := range out.Fetch {
		n.fetch(f)
	}
	w.checkLeases(n)
	n.arm()
	n.followLeadership()
}

// emit sends a message.
func (n *node) emit(m *raft.Message) {
	n.checkPromise(m)
	n.checkPromiseKept(m)
	if m.Type == raft.MsgSnapshot {
		n.carry(*m)
		return
	}
	n.w.send(n, *m)
}

// arm sets the timer to the core's next deadline.
func (n *node) arm() {
	n.tick++
	tick := n.tick
	local := n.core.NextTick()
	wait := time.Duration(float64(local-n.clock())/n.rate) + n.lag
	n.later(max(wait, 0)+time.Microsecond, func() {
		if tick == n.tick {
			n.core.Tick(n.clock())
			n.turn()
		}
	})
}

// append mirrors a change to the core's log.
func (n *node) append(b *raft.AppendBatch) {
	w := n.w
	if b.Snapshot != nil {
		n.checkInstall(b)
		n.log = segment{base: b.Snapshot.Index, baseRef: w.oracle.committed[b.Snapshot.Index-1].ref}
		n.configs = []*configEntry{w.oracle.configAt(b.Snapshot.ConfigIndex)}
	}
	switch last := n.log.last(); {
	case !b.MustWrite && (len(b.Entries) > 0 || b.TruncateAfter != last || b.Snapshot != nil):
		w.fail("node %d: batch %d changes the log but MustWrite is false", n.id, b.Seq)
	case b.TruncateAfter > last:
		w.fail("node %d: batch %d leaves a hole: truncates after %d, last is %d", n.id, b.Seq, b.TruncateAfter, last)
	case b.TruncateAfter < n.soft.Commit && b.TruncateAfter < last:
		w.fail("node %d truncates its log after %d, but %d is committed", n.id, b.TruncateAfter, n.soft.Commit)
	}
	n.log.truncate(b.TruncateAfter)
	n.noteVersions(b.Entries)
	for k := len(n.configs); k > 1 && n.configs[k-1].index > b.TruncateAfter; k-- {
		n.configs = n.configs[:k-1]
	}
	for i := range b.Entries {
		e := &b.Entries[i]
		if e.Index != n.log.last()+1 {
			w.fail("node %d: batch %d has entry %d after %d", n.id, b.Seq, e.Index, n.log.last())
		}
		prev, _ := n.log.at(n.log.last())
		self := ref{e.Term, digest(e)}
		w.oracle.appended(w, n, e, self, prev)
		n.log.refs = append(n.log.refs, self)
		if e.Kind == raft.EntryConfig {
			n.configs = append(n.configs, w.oracle.configs[position{e.Index, e.Term}])
		}
	}
	if at := b.TruncateAfter + uint64(len(b.Entries)); b.Last != at {
		w.fail("node %d: batch %d reports last index %d; want %d", n.id, b.Seq, b.Last, at)
	}
}

// apply applies entries in order, after a delay.
func (n *node) apply(es []raft.Entry) {
	w := n.w
	for i := range es {
		e := &es[i]
		if e.Index != n.handed+1 {
			w.fail("node %d applies %d after %d", n.id, e.Index, n.handed)
		}
		n.handed = e.Index
		if e.Index > n.soft.Commit {
			w.fail("node %d applies %d but has committed only %d", n.id, e.Index, n.soft.Commit)
		}
	}
	n.applyAt = max(n.applyAt, w.now) + n.rnd.between(10*time.Microsecond, time.Millisecond)
	deciding := n.pending.Match(es, lost)
	n.later(n.applyAt-w.now, func() {
		n.deciding = deciding
		for i := range es {
			n.applyOne(&es[i])
		}
		n.core.ApplyDone(n.machine.applied)
		n.considerSnapshot()
		n.turn()
	})
}

// fetch reads entries that the core no longer has in memory. They must be durable unless they have
// been removed from the log since.
func (n *node) fetch(f raft.FetchRequest) {
	n.later(n.rnd.between(100*time.Microsecond, 5*time.Millisecond), func() {
		d := &n.disk
		var es []raft.Entry
		size := 0
		for i := f.Lo; i > d.base && i < f.Hi && i <= d.segment.last(); i++ {
			e := *d.entry(i)
			size += e.Size()
			if len(es) > 0 && size > f.MaxBytes {
				break
			}
			es = append(es, e)
		}
		if len(es) == 0 && f.Lo > n.log.base && f.Hi <= n.log.last() && n.soft.Role == raft.Leader {
			n.w.fail("node %d fetches entries %d to %d, which are not durable", n.id, f.Lo, f.Hi)
		}
		n.core.Fetched(f.To, f.Lo, es, n.clock())
		n.turn()
	})
}
