package service

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/document"
	"github.com/coordd/coordd/internal/service/handler"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft/node"
)

// batcher proposes queued calls as log entries. The work queues decide when a call may be
// proposed, and policy.Batcher decides which calls share an entry.
type batcher struct {
	r *leadership
	// number of proposeAll calls since the current proposer started; 0 if there is no proposer
	requested atomic.Int64
	scratch   []byte // encoding buffer of the current proposer

	mu       sync.Mutex
	work     [handler.Command + 1]backlog.WorkQueue[*call]
	policy   policy.Batcher[*call]
	beat     policy.Beat
	closed   bool
	renewing map[uint64]int // keepalive calls in the work queue, by their first session
	timer    *time.Timer
	armed    time.Duration // when the timer fires

	signal chan struct{}
}

func newBatcher(r *leadership) *batcher {
	return &batcher{r: r, signal: make(chan struct{}, 1), timer: time.NewTimer(0), renewing: make(map[uint64]int)}
}

// put queues a call and proposes whatever is ready on the caller's goroutine. Waking another
// goroutine for each request would cost more than the proposal itself.
func (b *batcher) put(c *call) bool {
	urgent := c.isKeepalive() && b.r.s.isUrgent(c)
	now := c.ticket.Arrived.Sub(b.r.s.started)
	b.mu.Lock()
	if b.closed {
		b.mu.Unlock()
		return false
	}
	c.queue = b
	b.addRenewalLocked(c)
	onBeat := c.isKeepalive() && policy.HasBeat(b.r.s.cfg.Timing.KeepaliveWindow)
	if onBeat {
		c.RenewOffset = b.beat.Invite(now, len(c.Commands))
	}
	var overdue []*call
	if b.queueOf(c).Put(c, now) {
		b.policy.Put(c, c.isKeepalive())
		if onBeat {
			b.policy.Gather(now)
		}
	} else {
		_, overdue = b.advanceLocked(c, now)
	}
	if urgent {
		b.policy.Expedite()
	}
	b.mu.Unlock()
	b.r.s.shedOverdue(overdue)
	b.proposeAll()
	return true
}

// queueOf returns the queue of a call. Batches with reads keep their order among the other commands.
func (b *batcher) queueOf(c *call) *backlog.WorkQueue[*call] {
	return &b.work[min(c.class, handler.Command)]
}

// addRenewalLocked gives repeated keepalives a queue of their own, so that a session that floods the
// leader with them does not delay the other sessions of its namespace.
func (b *batcher) addRenewalLocked(c *call) {
	if !c.isKeepalive() {
		return
	}
	c.renews = c.Commands[0].Session
	b.renewing[c.renews]++
	if b.renewing[c.renews] > 1 {
		c.cost.Tenant += " (repeated)"
	}
}

func (b *batcher) removeRenewalLocked(c *call) {
	if !c.isKeepalive() {
		return
	}
	b.renewing[c.renews]--
	if b.renewing[c.renews] == 0 {
		delete(b.renewing, c.renews)
	}
}

// leave implements workQueue.
func (b *batcher) leave(c *call) {
	b.mu.Lock()
	b.queueOf(c).Done(c)
	b.removeRenewalLocked(c)
	queued, overdue := b.advanceLocked(c, time.Since(b.r.s.started))
	b.mu.Unlock()
	b.r.s.shedOverdue(overdue)
	if queued {
		notify(b.signal)
	}
}

// advanceLocked queues the calls that wait in the same work queue as c, and may start.
func (b *batcher) advanceLocked(c *call, now time.Duration) (queued bool, overdue []*call) {
	started, overdue := b.queueOf(c).Advance(c.cost.Tenant, now)
	for _, next := range started {
		b.policy.Put(next, next.isKeepalive())
		if next.isKeepalive() { // has waited long enough
			b.policy.Expedite()
		}
	}
	for _, late := range overdue {
		b.removeRenewalLocked(late)
	}
	return len(started) > 0, overdue
}

// close stops the batcher and returns the calls that were never proposed.
func (b *batcher) close() []*call {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	var waiting []*call
	for i := range b.work {
		waiting = append(waiting, b.work[i].Drain()...)
	}
	for _, c := range waiting {
		c.queue = nil
	}
	return append(b.policy.Close(), waiting...)
}

// run proposes deferred calls until leadership ends.
func (b *batcher) run() {
	defer b.timer.Stop()
	for {
		select {
		case <-b.r.ctx.Done():
			return
		case <-b.signal:
		case <-b.timer.C:
		}
		b.proposeAll()
	}
}

// proposeAll proposes all calls that are ready. Only one goroutine proposes at a time, which keeps
// entries in order. Concurrent callers return immediately, and the proposer rechecks the queue on
// their behalf.
func (b *batcher) proposeAll() {
	if b.requested.Add(1) > 1 {
		return
	}
	for {
		requested := b.requested.Load()
		for calls := b.next(); calls != nil; calls = b.next() {
			b.propose(calls)
		}
		if b.requested.CompareAndSwap(requested, 0) {
			return
		}
	}
}

// next dequeues the calls for the next entry, or arms the timer if none are ready.
func (b *batcher) next() []*call {
	s := b.r.s
	l, t := &s.cfg.Limits, &s.cfg.Timing
	window := t.KeepaliveWindow
	if b.r.draining.Load() { // all clients are waiting for the next leader
		window = 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Since(s.started)
	calls, retryAfter := b.policy.Next(now, policy.Bounds{
		Commands:        l.EntryCommands,
		Bytes:           l.EntryBytes,
		Entries:         l.Entries,
		Delay:           t.EntryDelay,
		KeepaliveWindow: window,
	})
	if calls == nil && (b.armed <= now || now+retryAfter < b.armed) {
		b.armed = now + retryAfter
		b.timer.Reset(retryAfter)
	}
	return calls
}

// propose encodes the calls as one entry and submits it to the node.
func (b *batcher) propose(calls []*call) {
	cmds := calls[0].Commands
	if len(calls) > 1 {
		cmds = make([]machine.Command, 0, countCommands(calls))
		for _, c := range calls {
			cmds = append(cmds, c.Commands...)
		}
	}
	b.r.s.withGuests(cmds)
	version := b.r.s.versionFor(cmds)
	withoutPurposes(cmds, version)
	encoded, err := machine.AppendCommandsAs(b.scratch[:0], version, cmds)
	if err != nil {
		b.handleEncodeError(calls, err)
		return
	}
	b.scratch = encoded
	data := bytes.Clone(encoded) // the log retains the data, including any spare capacity
	b.r.s.enableJobsFor(cmds)
	b.r.s.sm.renewals.add(calls)
	proposed := time.Now()
	b.r.s.propose(data, func(res node.Result, err error) {
		b.entryFinished(time.Since(proposed), err)
		b.done(calls, res, err)
	})
}

// handleEncodeError responds to commands that cannot be encoded. This happens during a rolling
// upgrade if a member does not support a command yet. Validation should have caught any other
// cause.
func (b *batcher) handleEncodeError(calls []*call, err error) {
	s := b.r.s
	if len(calls) > 1 {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.policy.Split(calls)
		return
	}
	b.entryFinished(0, err)
	c := calls[0]
	if errors.Is(err, machine.ErrVersion) {
		s.failAll(calls, b.r.upgradeError(c.Verb))
		return
	}
	s.cfg.Logger.Error("failed to encode a validated command", "verb", c.Verb.Name, "error", err)
	s.failAll(calls, handler.Errorf(coorddv1.CodeInternal, "failed to encode command: %s", document.SingleLine(err.Error())))
}

func countCommands(calls []*call) (n int) {
	for _, c := range calls {
		n += len(c.Commands)
	}
	return n
}

func (b *batcher) entryFinished(took time.Duration, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		b.policy.Committed(took)
	}
	b.policy.Finished()
	if b.policy.HasQueued() {
		notify(b.signal)
	}
}

// done runs on the applier goroutine right after the entry is applied, or on another goroutine if
// the proposal failed. It passes the results to the responder without blocking.
func (b *batcher) done(calls []*call, res node.Result, err error) {
	s := b.r.s
	s.sm.renewals.remove(calls)
	if err != nil {
		s.failAll(calls, b.r.proposalError(err))
		return
	}
	out := res.Value.(*applied)
	replies := out.Replies
	if expected := countCommands(calls); len(replies) != expected {
		s.cfg.Logger.Error("reply count does not match command count",
			"index", res.Index, "replies", len(replies), "commands", expected)
		for _, c := range calls {
			s.responder.drop(c)
		}
		return
	}
	var view machine.Reader
	for _, c := range calls {
		n := len(c.Commands)
		c.Index = res.Index
		c.Replies = replies[:n:n]
		replies = replies[n:]
		c.cost.Measured += s.sm.meter.consume(n)
		if !c.NeedsView() {
			continue
		}
		if view == nil {
			view = s.sm.machine.View()
		}
		s.setView(c, view)
		c.Now = s.now(view.Now())
	}
	if s.startedFirstJob(calls) { // the caller must find the records enabled
		s.responder.entry(nil, s.sm.drainEvents())
		s.enableJobs(func() { s.responder.entry(calls, nil) })
		return
	}
	s.responder.entry(calls, s.sm.drainEvents())
}
