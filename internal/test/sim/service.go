package sim

import (
	"errors"
	"time"

	"github.com/coordd/coordd/internal/admit/backlog"
	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
)

// namespace is the namespace of the simulated clients.
const namespace = "sim"

// capacity holds the limits of a simulated node.
type capacity struct {
	outstanding int           // requests in flight on a leader
	entries     policy.Bounds // keep entries within the message size of a simulated core
	writeBytes  int           // lower bound of the size limit of a disk write
}

// smallCapacity lets a burst of clients reach every limit.
var smallCapacity = capacity{
	outstanding: 24,
	entries:     policy.Bounds{Commands: 6, Bytes: 800, Entries: 4, KeepaliveWindow: 100 * time.Millisecond},
	writeBytes:  256,
}

// leadership is the service's state for one term as leader. It starts when the term's first entry
// is applied.
type leadership struct {
	n          *node
	term       uint64
	subscribed bool
	watching   bool // pushes events
	serving    bool // Serving was applied more recently than NotServing
	stopped    bool // because NATS is unreachable
	course     policy.Lifecycle
	batcher    policy.Batcher[*message]
	work       backlog.WorkQueue[*message]
	awaited    policy.Awaited
	admission  backlog.SessionLimit
	stamps     policy.Stamps[*message]
	inside     map[string]int // the commands of each tenant that have started in the work queue
	calls      int            // commands and timestamp requests in flight

	running, ticking bool          // a flush is scheduled; a Tick is in flight
	beat, due        uint64        // generations of the current timers
	dueAt            int64         // deadline of the due timer
	proven           time.Duration // node time of the last successful NATS probe
}

// followLeadership starts and ends leaderships. It runs after every turn of the core.
func (n *node) followLeadership() {
	leads := n.soft.Role == raft.Leader && n.machine.term == n.soft.Term
	switch r := n.leadership; {
	case r == nil && leads:
		n.leadership = &leadership{n: n, term: n.soft.Term, proven: n.clock(), inside: map[string]int{}}
		n.leadership.soon(n.leadership.next)
	case r != nil && (n.soft.Role != raft.Leader || n.soft.Term != r.term):
		n.w.note("node %d stops serving", n.id)
		r.batcher.Close()
		n.leadership = nil // drop requests in flight; the next leader's responses are authoritative
	}
}

// later runs f after d, unless this leadership has ended.
func (r *leadership) later(d time.Duration, f func()) {
	r.n.later(d, func() {
		if r.n.leadership == r {
			f()
		}
	})
}

// soon runs f after a tiny delay, simulating another goroutine.
func (r *leadership) soon(f func()) {
	r.later(r.n.rnd.between(time.Microsecond, 30*time.Microsecond), f)
}

// alarm runs f after d on the node's clock, unless the timer is reset first.
func (r *leadership) alarm(timer *uint64, d time.Duration, f func()) {
	*timer++
	set := *timer
	r.later(r.n.virtual(d), func() {
		if set == *timer {
			f()
		}
	})
}

// next performs the next action of the leader lifecycle.
func (r *leadership) next() {
	n := r.n
	if n.w.carried(n) {
		r.proven = n.clock()
	}
	act, pause := r.course.Next(n.clock(), natsLost, n.clock()-r.proven < natsLost, r.serving)
	on := func() { r.later(n.virtual(pause), r.next) }
	switch {
	case act == policy.InitDomain && n.machine.service.Live().Domain() == 0:
		domain := uint16(1 + n.rnd.intn(32767))
		r.control(replicated.Command{Kind: replicated.KindInit, Body: &replicated.Init{Domain: domain}}, on)
	case act == policy.Listen:
		if n.w.upgrade != nil {
			r.later(0, r.watchUpgrade)
		}
		r.closeClockGap(r.moment())
		r.watching = true
		r.later(n.rnd.between(100*time.Microsecond, 2*time.Millisecond), func() {
			r.subscribed = true
			n.w.note("node %d accepts commands in term %d", n.id, r.term)
			r.resendEvents()
			r.later(0, func() { r.watchClock(new(policy.ClockWatch)) })
			on()
		})
	case act == policy.Serve && n.w.carried(n):
		if r.stopped {
			n.w.operated("leader resumed serving")
		}
		r.control(replicated.Command{Kind: replicated.KindServing, Body: &replicated.Serving{ElectionTimeout: int64(electionMax)}}, func() {
			r.serving, r.stopped = true, false
			r.tick()
			on()
		})
	case act == policy.Stop:
		r.serving, r.stopped = false, true
		r.control(replicated.Command{Kind: replicated.KindNotServing}, func() {
			n.w.operated("time stopped without NATS")
			on()
		})
	case act == policy.HandOver:
		r.handOver("without NATS", func(*node) bool { return true })
		on()
	default:
		on()
	}
}

// control proposes an internal command and calls then after it is applied.
func (r *leadership) control(c replicated.Command, then func()) {
	err := r.propose([]replicated.Command{c}, nil, func(o *outcome) {
		if o != nil {
			then()
		}
	})
	if err != nil {
		r.later(policy.RetryBackoff, func() { r.control(c, then) })
	}
}

// propose submits an entry to the core.
func (r *leadership) propose(cmds []replicated.Command, calls []*message, done func(*outcome)) error {
	n, w := r.n, r.n.w
	data, err := replicated.EncodeCommandsAs(n.commandVersion(), cmds)
	n.checkEncoding(cmds, err)
	if errors.Is(err, replicated.ErrVersion) {
		return err
	} else if err != nil {
		w.fail("node %d failed to encode %d commands: %v", n.id, len(cmds), err)
	}
	w.asEncoded(cmds, data)
	index, term, err := n.core.Propose([]raft.Proposal{{Kind: raft.EntryCommand, Wall: n.wall(), Data: data}}, n.clock())
	if err == nil {
		if w.seen.proposed[position{index, term}] = cmds; w.http != nil {
			w.http.observer.proposed[position{index, term}] = calls
		}
		for _, m := range calls {
			if m.cmd.Kind == replicated.KindSessionKeepalive {
				n.renewals.Add(m.cmd.Session, m.known)
			}
		}
		n.pending.Push(pipeline.Proposal[proposal]{Index: index, Term: term, Value: proposal{leadership: r, calls: calls, done: done}})
	}
	n.turn()
	return err
}

// handle handles one client message.
func (r *leadership) handle(m *message) {
	if m.read != nil {
		r.n.readThen(m)
		return
	}
	r.calls++
	// The simulator has too few sessions for slow keepalives to count as an overload.
	if m.cmd.Kind == replicated.KindSessionKeepalive && r.calls > r.n.w.capacity.outstanding/2 {
		r.admission.Backlogged(r.n.clock())
	}
	switch {
	case r.calls > r.n.w.capacity.outstanding:
		r.reject([]*message{m}, raft.ErrBusy)
	case m.cmd.OpensSession() && !r.admission.AdmitSession(r.n.clock()):
		r.n.w.operated("new session shed")
		r.later(r.n.virtual(backlog.ShedDelay), func() { r.reject([]*message{m}, raft.ErrBusy) })
	case m.count > 0:
		one := *m // copied because it may be delivered twice, or to several leaders
		r.stamps.Put(&one)
		r.stamp()
	default:
		r.awaitTurn(m)
	}
}

// enqueue passes a command to the batcher.
func (r *leadership) enqueue(m *message) {
	keepalive := m.cmd.Kind == replicated.KindSessionKeepalive
	r.batcher.Put(m, keepalive)
	if keepalive && (m.urgent || r.awaited.Has(r.n.clock(), m.cmd.Session)) {
		r.batcher.Expedite()
	}
	r.run()
}

// leased reports whether the node holds a valid leader lease.
func (n *node) leased() bool {
	until, ok := n.core.Lease(n.clock())
	return ok && until > n.clock()
}

// run schedules a flush of the queued commands.
func (r *leadership) run() {
	if !r.running {
		r.running = true
		r.soon(r.flush)
	}
}

func (r *leadership) flush() {
	r.running = false
	for {
		calls, again := r.batcher.Next(r.n.clock(), r.n.w.capacity.entries)
		if calls == nil {
			if again < time.Minute {
				r.alarm(&r.beat, again, r.flush)
			}
			return
		}
		if r.entry(calls); r.n.leadership != r { // the leadership ended during the turn
			return
		}
	}
}

// entry proposes the calls as one entry.
func (r *leadership) entry(calls []*message) {
	cmds := make([]replicated.Command, len(calls))
	for i, m := range calls {
		cmds[i] = m.cmd
	}
	r.enableJobsFor(cmds)
	if r.n.leadership != r { // the leadership ended during that proposal
		return
	}
	err := r.propose(cmds, calls, nil)
	unknown := errors.Is(err, replicated.ErrVersion)
	if unknown && len(calls) > 1 {
		r.batcher.Split(calls)
		return
	}
	if unknown {
		r.n.w.operated("command unsupported by a member")
		err = raft.ErrBusy // until all members are upgraded
	}
	if err != nil {
		r.batcher.Finished()
		r.leaveQueue(calls)
		r.reject(calls, err)
	}
}

// commandVersion returns the command version that all members support, as far as this node knows.
// In a rolling upgrade it follows their announcements; otherwise it is the current version from the
// start.
func (n *node) commandVersion() uint32 {
	if n.w.upgrade != nil {
		return versioncheck.Lowest(min(n.conf().Version, n.program.version), n.conf().Members)
	}
	if n.w.gated {
		return versioncheck.Lowest(n.conf().Version, n.conf().Members)
	}
	if n.w.rolling {
		return n.conf().Version + n.w.firstVersion()
	}
	return replicated.CommandVersion
}

// firstVersion returns the command version at the start of a rolling upgrade. A run that started at
// version 1 would rarely reach marks.
func (w *world) firstVersion() uint32 {
	if w.http != nil {
		return version.V020
	}
	if w.jobs {
		return marksVersion - 1
	}
	return 1
}

// virtual converts a duration on the node's clock to virtual time.
func (n *node) virtual(d time.Duration) time.Duration {
	return time.Duration(float64(d)/n.rate) + time.Microsecond
}

// reject responds to requests that were not admitted or proposed, if their outcome is certain.
func (r *leadership) reject(calls []*message, err error) {
	switch policy.Reject(err, r.n.leased()) {
	case policy.Busy:
		r.respond(calls, &response{status: busy})
	case policy.TooLarge:
		r.respond(calls, &response{status: tooLarge})
	default:
		r.calls -= len(calls)
	}
}

// respond sends the same response to all calls.
func (r *leadership) respond(calls []*message, a *response) {
	r.calls -= len(calls)
	for _, m := range calls {
		r.n.w.bus.respond(r.n.w, r.n, m, a)
	}
}

// outcome is the result of an internal command.
type outcome struct {
	reply    *replicated.Reply
	index    uint64
	reserved int64 // end of the reserved timestamps before the entry
}

// applied sends the responses for an entry that this node proposed. An applied result is final,
// even if leadership has changed.
func (r *leadership) applied(p *proposal, e *raft.Entry, res *replicated.Result) {
	n, w := r.n, r.n.w
	r.left(p)
	for i, m := range p.calls {
		if session := policy.AwaitsAfterReply(&m.cmd, &res.Replies[i]); session != 0 {
			r.awaited.Add(n.clock(), session)
		}
		w.bus.respond(w, n, m, &response{reply: res.Replies[i], index: e.Index})
	}
	if p.done != nil {
		o := &outcome{&res.Replies[0], e.Index, n.reserved}
		r.soon(func() { p.done(o) })
	}
}

// lost abandons a proposal. The next leader's responses are authoritative.
func (r *leadership) lost(p *proposal) {
	r.left(p)
	if p.done != nil {
		r.soon(func() { p.done(nil) })
	}
}

// left records that an entry is no longer in flight.
func (r *leadership) left(p *proposal) {
	for _, m := range p.calls {
		if m.cmd.Kind == replicated.KindSessionKeepalive {
			r.n.renewals.Remove(m.cmd.Session)
		}
	}
	if p.calls != nil {
		r.batcher.Finished()
		r.leaveQueue(p.calls)
		r.calls -= len(p.calls)
		r.run()
	}
}

// after publishes an entry's session events and schedules the next expiry.
func (r *leadership) after(res *replicated.Result) {
	if r.watching {
		for i := range res.Events {
			e := &res.Events[i]
			if policy.AwaitsAfterEvent(e) {
				r.awaited.Add(r.n.clock(), e.Session)
			}
			r.n.w.bus.publish(r.n.w, r.n, e)
		}
	}
	r.tick()
}

// tick proposes a Tick when an expiry is due or the log has been idle for too long.
func (r *leadership) tick() {
	n := r.n
	due, ok := n.machine.service.NextDue()
	if !ok {
		due = policy.NoDue
	}
	due = policy.TickDue(due, n.machine.service.Live().Now())
	if due == r.dueAt {
		return // the timer is already set
	}
	now, leading := n.core.ClusterTime(n.clock())
	propose, again := policy.Tick(due, now, leading, r.serving, r.ticking)
	r.due++ // invalidate the previous timer
	r.dueAt = 0
	switch {
	case propose:
		r.ticking = true
		r.soon(r.proposeTick)
	case again > 0:
		r.dueAt = due
		r.alarm(&r.due, again, func() {
			r.dueAt = 0
			r.tick()
		})
	}
}

func (r *leadership) proposeTick() {
	over := func() {
		r.ticking, r.dueAt = false, 0
		r.tick()
	}
	err := r.propose([]replicated.Command{{Kind: replicated.KindTick}}, nil, func(*outcome) { over() })
	if err != nil {
		// The pipeline is full, and those entries advance time too.
		r.later(policy.RetryBackoff, over)
		return
	}
	r.n.w.operated("tick")
}

// resendEvents republishes recent events, because the previous leader may have died before
// publishing them.
func (r *leadership) resendEvents() {
	n := r.n
	since := n.machine.service.Live().Now() - int64(policy.EventMemory)
	for i := range n.recent {
		if n.recent[i].At >= since {
			n.w.bus.publish(n.w, n, &n.recent[i])
		}
	}
}

// remember keeps the most recent events, in case this node becomes leader.
func (n *node) remember(es []replicated.Event) {
	const most = 64
	n.recent = append(n.recent, es...)
	if over := len(n.recent) - most; over > most {
		n.recent = append([]replicated.Event(nil), n.recent[over:]...)
	}
}
