package node

import (
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
)

// loop owns the core and all state that must stay consistent with it. In each turn, the loop drains
// its inputs, feeds them to the core and processes one Output. A turn never blocks.
type loop struct {
	idleToken chan struct{} // holds a token while the loop is running and idle

	n    *Node
	core *raft.Core
	in   inputs // inputs of the current turn

	coreFailed     bool          // see withCore
	conflictTerm   uint64        // see warnOfLongerHistory
	conflictLeader raft.MemberID // see reportConflict

	pending  pipeline.Proposals[func(Result, error)] // proposals that the core has appended
	groups   map[uint64]*readGroup                   // reads waiting for a read index
	lastRead uint64                                  // ID of the last group

	soft               raft.SoftState // as last published
	config             raft.Configuration
	configIndex        uint64
	active             raft.Configuration // last committed configuration
	activeIndex        uint64
	hosts              []raft.Member // members from the join response
	lastOperatorChange logPoint      // last change requested by an operator
	standby            bool          // if true, never campaign, regardless of the configuration
	applied            uint64        // last reported to the core
	commitStalls       uint64        // as last logged

	removals       removals
	unknownPeers   unknownPeers
	bootstrapLog   bootstrapLog
	lostPreVote    bool // the last role change that was logged ended a pre-vote without a leader
	leading        leading
	readiness      readiness
	disk           diskWatch
	failureMonitor failureMonitor
	transferAt     time.Duration          // when a standby leader next attempts a leader transfer
	unreachable    map[raft.MemberID]bool // members not responding to this leader
	contact        contact
	watches        []func(now time.Duration) (over bool)
	refreshed      time.Duration // start of the current statusPeriod
	refreshes      int           // turns in that period; see mayRefresh
	stale          bool          // true if a turn has run since Status was last published

	timer    *time.Timer
	armed    time.Duration      // timer deadline, or 0 if not set
	fired    chan time.Duration // deadlines that have passed, for watchSchedulingDelay
	scratch  []raft.Proposal
	failures []failedProposal // delivered at the end of the turn
	counts   map[Outcome]int
}

// failedProposal is a rejected or lost proposal. The applier completes successful proposals.
type failedProposal struct {
	done func(Result, error)
	err  error
}

func newLoop(n *Node, from *restored) (*loop, error) {
	core, err := newCore(n, from)
	if err != nil {
		return nil, err
	}
	l := &loop{
		n:         n,
		core:      core,
		groups:    make(map[uint64]*readGroup),
		counts:    make(map[Outcome]int),
		timer:     time.NewTimer(0),
		applied:   from.at.Index,
		idleToken: make(chan struct{}, 1),
		fired:     make(chan time.Duration, 1),
	}
	l.disk.limit = n.cfg.AppendStallLimit
	l.config, l.configIndex = core.Config()
	n.versions.configured(&l.config)
	l.soft.ConfigIndex = l.configIndex
	l.standby = n.cfg.Standby
	n.announceStandby.Store(n.cfg.Standby)
	l.activate()
	return l, nil
}

// yieldPending is the number of pending proposals from which the loop yields before a turn. Go runs
// a woken goroutine ahead of all others, so each runnable proposer would otherwise get its own turn
// and its own message to each follower.
const yieldPending = 8

// run executes turns until the node halts, and then fails all pending requests.
func (l *loop) run() {
	defer l.timer.Stop()
	for {
		l.idleToken <- struct{}{}
		due := false
		select {
		case <-l.n.halted:
		case <-l.n.in.ready:
		case <-l.timer.C:
			due = true
		}
		<-l.idleToken
		if l.n.Err() != nil {
			l.finish()
			return // keep the token, so that no further turn runs
		}
		if due && l.armed != 0 {
			select {
			case l.fired <- l.armed:
			default:
			}
			l.armed = 0
		}
		if l.pending.Len() >= yieldPending {
			runtime.Gosched()
		}
		l.turn()
		l.deliverFailures()
	}
}

// tryTurnInline runs a turn inline if no other turn is running. It is called by the goroutine that
// delivers a peer message, a proposal or a write completion. Waking the loop goroutine takes longer
// than most turns and would happen several times per commit. If several proposals are pending,
// tryTurnInline wakes the loop goroutine anyway, because the delay lets more inputs be batched into
// one turn. Failure callbacks always run on the loop goroutine, because they may need locks that
// the caller holds.
func (l *loop) tryTurnInline() {
	select {
	case <-l.idleToken:
	default:
		notify(l.n.in.ready)
		return
	}
	defer func() { l.idleToken <- struct{}{} }()
	if l.pending.Len() > 1 || l.n.Err() != nil {
		notify(l.n.in.ready)
		return
	}
	l.turn()
	if len(l.failures) > 0 {
		notify(l.n.in.ready)
	}
}

// turn handles the queued inputs. Reads and proposals get a result even if the core panics.
func (l *loop) turn() {
	l.withCore(func() {
		if l.n.clock.detectResume() {
			l.core.Slept()
		}
	})
	l.n.in.drain(&l.in)
	l.withCore(l.feedEvents)
	l.feedRequests()
	l.withCore(l.advance)
}

// advance runs the core's timers and dispatches its output.
func (l *loop) advance() {
	now := l.n.clock.now()
	if now >= l.core.NextTick() {
		l.core.Tick(now)
	}
	l.watchDisk(now)
	l.processOutput(now)
	l.watchMembers(now)
	l.transferIfStandby(now)
	l.watchApplied(now)
	l.setTimer(l.n.clock.now())
}

// feedEvents passes events to the core. Completions go first, because they free capacity. Control
// messages go next, so that a heartbeat resets the election timer before the timer is checked.
func (l *loop) feedEvents() {
	in, now := &l.in, l.n.clock.now
	for _, m := range in.seen {
		l.core.Witnessed(m, now())
	}
	l.feedWritten(in.written)
	for _, f := range in.fetched {
		l.core.Fetched(f.to, f.lo, f.entries, now())
	}
	if applied := l.n.apply.applied.Load(); applied > l.applied {
		l.applied = applied
		l.core.ApplyDone(applied)
	}
	for i := range in.control {
		l.step(&in.control[i])
	}
	for i := range in.bulk {
		l.step(&in.bulk[i])
	}
}

// feedRequests passes reads, proposals and calls to the core.
func (l *loop) feedRequests() {
	in := &l.in
	if len(in.reads) > 0 {
		l.read(in.reads)
	}
	for i := range in.rejected {
		l.failProposal(in.rejected[i].done, raft.ErrBusy)
	}
	if ps := l.readable(in.proposals); len(ps) > 0 {
		l.propose(ps)
	}
	// Run calls after proposals, so that a leader transfer does not reject proposals that were
	// queued before it.
	for _, call := range in.calls {
		l.withCore(func() { call(l.n.clock.now()) })
	}
	if in.dropped > 0 {
		l.n.protect(func() { l.n.cfg.Observer.Dropped(in.dropped) })
	}
}

func (l *loop) step(m *raft.Message) {
	if l.ignores(m) {
		return
	}
	now := l.n.clock.now()
	if l.contact.received(l.n.cfg.Observer, m, l.soft.Leader, now) {
		l.n.leaderContact.Store(int64(now))
		l.receiveFreshness(m, now)
	}
	if m.Type == raft.MsgHeartbeatResp {
		l.recordHeartbeat(m, now)
		l.warnOfLongerHistory(m)
	}
	l.core.Step(*m, now)
	if l.core.Stats.CommitConflicts > 0 {
		l.haltOnConflict(m.From)
	}
}

// read requests one read index for all queued reads. This is safe because all of them arrived
// before the confirming heartbeat round is sent.
func (l *loop) read(done []func(uint64, error)) {
	l.requestReadIndex(&readGroup{done: slices.Clone(done)})
}

func (l *loop) requestReadIndex(g *readGroup) {
	l.lastRead++
	l.groups[l.lastRead] = g
	g.requested = l.n.clock.now()
	l.withCore(func() { l.core.ReadIndex(l.lastRead, g.requested) })
}

// propose passes proposals to the core, which accepts all or none. If the core rejects the batch
// because of its size, propose retries each half, so that an oversized proposal fails alone and the
// proposals that fit are accepted.
func (l *loop) propose(ps []proposal) {
	var wall int64
	l.withCore(func() { wall = l.n.cfg.WallClock().UnixNano() })
	l.scratch = l.scratch[:0]
	for i := range ps {
		l.scratch = append(l.scratch, raft.Proposal{Kind: raft.EntryCommand, Wall: wall, Data: ps[i].data})
	}
	var first, term uint64
	err := ErrStopped
	l.withCore(func() { first, term, err = l.core.Propose(l.scratch, l.n.clock.now()) })
	clear(l.scratch)
	switch {
	case err == nil:
		for i := range ps {
			l.pending.Push(pending{Index: first + uint64(i), Term: term, Value: ps[i].done})
			l.n.versions.proposed(first+uint64(i), ps[i].data)
		}
		return
	case len(ps) > 1 && (errors.Is(err, raft.ErrBusy) || errors.Is(err, raft.ErrTooLarge)):
		half := len(ps) / 2
		l.propose(ps[:half])
		l.propose(ps[half:])
		return
	case errors.Is(err, raft.ErrNotLeader):
		err = l.n.notLeader()
	case errors.Is(err, raft.ErrTransferring):
		err = errTransferring
	}
	for i := range ps {
		l.failProposal(ps[i].done, err)
	}
}

// failProposal records a failure. The callback runs at the end of the turn, after the output has
// been dispatched.
func (l *loop) failProposal(done func(Result, error), err error) {
	l.failures = append(l.failures, failedProposal{done, err})
	l.counts[outcomeOf(err)]++
}

func (l *loop) deliverFailures() {
	for i := range l.failures {
		runCallback(l.n, l.failures[i].done, Result{}, l.failures[i].err)
	}
	l.failures = resetSlice(l.failures)
	for outcome, count := range l.counts {
		l.n.protect(func() { l.n.cfg.Observer.Proposals(outcome, count) })
		delete(l.counts, outcome)
	}
}

func outcomeOf(err error) Outcome {
	switch {
	case errors.Is(err, raft.ErrLeadershipLost):
		return OutcomeLost
	case errors.Is(err, raft.ErrBusy):
		return OutcomeBusy
	case errors.Is(err, raft.ErrTooLarge):
		return OutcomeTooLarge
	case errors.Is(err, ErrStopped):
		return OutcomeStopped
	}
	return OutcomeNotLeader
}

// processOutput takes one Output and dispatches its parts. It publishes the node's state first,
// because a loss of the lease or of leadership must be visible before any outgoing message can let
// another member become leader.
func (l *loop) processOutput(now time.Duration) {
	out := l.core.Output()
	l.publishState(&out, now)
	out.Send = l.startSnapshots(out.Send)
	l.shareFreshness(&out, now)
	if len(out.Send) > 0 {
		l.contact.sent(out.Send, now)
		l.n.send(out.Send)
	}
	if out.Append != nil {
		l.n.versions.appended(out.Append.Entries)
		l.disk.submitted(out.Append, now)
		l.n.append.queue.push(pipeline.Item{Batch: *out.Append})
	}
	if out.Restore != nil {
		l.n.apply.queue.push(job{restore: out.Restore})
	}
	if len(out.Apply) > 0 {
		l.n.apply.queue.push(job{entries: out.Apply, waiting: l.pending.Match(out.Apply, l.failLostProposals)})
		if out.Apply[len(out.Apply)-1].Index < out.State.Commit {
			// More entries must be applied or fetched. Schedule another turn, so that log replay
			// does not wait for the timer.
			notify(l.n.in.ready)
		}
	}
	l.pending.Lose(&out.State, l.failLostProposals)
	if out.Broadcast > 0 {
		if o, ok := l.n.cfg.Observer.(BroadcastObserver); ok {
			o.Broadcast(out.Broadcast.Seconds())
		}
	}
	for _, r := range out.Reads {
		l.finishRead(r)
	}
	for _, r := range out.Fetch {
		l.n.fetch.queue.push(r)
	}
}

// startSnapshots starts a snapshot transfer for each MsgSnapshot and returns the remaining
// messages.
func (l *loop) startSnapshots(ms []raft.Message) []raft.Message {
	return slices.DeleteFunc(ms, func(m raft.Message) bool {
		if m.Type == raft.MsgSnapshot {
			if m.LogTerm != 0 { // a chunk has no field for this position
				l.n.send([]raft.Message{historyProbe(&m, m.Index, m.LogTerm)})
			}
			l.n.snapshotSender.start(m)
		}
		return m.Type == raft.MsgSnapshot
	})
}

// failLostProposals fails a proposal whose outcome this node can no longer determine.
func (l *loop) failLostProposals(done func(Result, error)) {
	l.failProposal(done, raft.ErrLeadershipLost)
}

func (l *loop) finishRead(r raft.ReadState) {
	g, ok := l.groups[r.ID]
	if !ok {
		return
	}
	delete(l.groups, r.ID)
	if r.Err == nil {
		l.n.recordCommitPoint(r.Index, g.requested)
		if g.confirmOnly { // no need to wait for the applier
			l.completeRead(g, nil)
			return
		}
		g.index = r.Index
		l.n.apply.queue.push(job{read: g})
		return
	}
	l.completeRead(g, r.Err)
}

// completeRead completes a group of reads without involving the applier.
func (l *loop) completeRead(g *readGroup, err error) {
	if errors.Is(err, raft.ErrNotLeader) {
		err = l.n.notLeader()
	}
	l.n.apply.open.Add(-int64(len(g.done)))
	l.failures = append(l.failures, failedProposal{func(_ Result, err error) { g.complete(l.n, 0, err) }, err})
}

// setTimer arms the timer for the next deadline. A timer that fires early only costs an extra turn,
// so the timer is only ever moved earlier, and most turns do not reset it.
func (l *loop) setTimer(now time.Duration) {
	next := l.core.NextTick()
	if t, ok := l.disk.next(); ok {
		next = min(next, t)
	}
	if len(l.watches) > 0 || !l.readiness.done {
		next = min(next, now+l.n.cfg.ElectionTimeoutMin)
	}
	if l.stale {
		next = min(next, l.refreshed+statusPeriod)
	}
	if l.armed != 0 && l.armed <= next {
		return
	}
	l.armed = max(next, now, 1)
	l.timer.Reset(max(next-now, 0))
}

// finish fails all pending requests when the node stops. Proposals that the core accepted may have
// been replicated; the others had no effect.
func (l *loop) finish() {
	l.n.in.close()
	l.n.in.drain(&l.in)
	for _, p := range l.pending.TakeAll() {
		l.failProposal(p.Value, errAbandoned)
	}
	for _, p := range append(l.in.proposals, l.in.rejected...) {
		l.failProposal(p.done, ErrStopped)
	}
	if len(l.in.reads) > 0 {
		l.completeRead(&readGroup{done: l.in.reads}, ErrStopped)
	}
	for id, g := range l.groups {
		delete(l.groups, id)
		l.completeRead(g, ErrStopped)
	}
	l.n.protect(l.publishEnd)
	l.deliverFailures()
}
