package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// observer tracks the service's effects and the clients' assumptions, and checks the service's
// invariants against them. It examines each entry once, on the first node that applies it.
type observer struct {
	finished bool // the log has finished the upgrade

	w        *world
	ids      *idObserver
	jobs     *jobObserver // nil without scheduled jobs
	proposed map[position][]replicated.Command
	applied  uint64

	sessions  map[uint64]*seenSession
	live      []*seenSession // live sessions, ordered by ID
	locks     []*seenLock
	seenGates []*seenGate // barriers and latches
	fences    map[uint64]grant
	endedAt   map[uint64]uint64 // index of the entry that ended a hold, by fencing token
	acquires  int               // counter
	maxFence  uint64
	gates     map[string]*gate
	takes     map[string]*seenTake // by nonce
	marks     []*seenMark          // current marks
	allMarks  []*seenMark          // all marks, in creation order

	// State for the entry being examined.
	index    uint64
	appended time.Duration // virtual time of its first append
	now      int64         // cluster time
	upTo     int64         // cluster time up to which expiry has been processed
	floor    uint64        // highest fencing token before it
	granted  []uint64      // fencing tokens that it issued
	over     map[uint64]bool
	dead     map[uint64]bool   // sessions that it ended
	closed   map[uint64]bool   // the subset that was closed
	handed   map[uint64]bool   // tokens granted by a handover
	delayed  map[uint64]int64  // force-released tokens, and until when they block the lock
	lost     map[uint64]bool   // tokens whose holders were notified of the loss
	noted    map[uint64]kinds  // reported transitions, by token
	renewals map[uint64]uint64 // replaced tokens and their replacements
	events   []replicated.Event
	ending   bool // some hold has its own deadline

	quotas quotaModel
}

// grant describes the grant of one fencing token.
type grant struct {
	lock string
	*acquire
	ordinal int    // position among all grants
	old     uint64 // previous token of the same hold, or 0
}

// ticketKey identifies an acquire.
type ticketKey struct{ session, seq uint64 }

// seenSession is a session as reconstructed from the log.
type seenSession struct {
	id                     uint64
	ttl, deadline, renewed int64
	generation, ack        uint64
	ended                  bool
	replies                map[uint64]uint64   // digests, by seq
	acquires               map[uint64]*acquire // by seq
}

func newObserver(w *world) *observer {
	o := &observer{w: w, proposed: map[position][]replicated.Command{}, sessions: map[uint64]*seenSession{}, fences: map[uint64]grant{},
		gates: map[string]*gate{}, takes: map[string]*seenTake{},
		over: map[uint64]bool{}, dead: map[uint64]bool{}, closed: map[uint64]bool{}, handed: map[uint64]bool{}, lost: map[uint64]bool{},
		delayed: map[uint64]int64{}, noted: map[uint64]kinds{}, endedAt: map[uint64]uint64{}, renewals: map[uint64]uint64{}}
	o.ids = newIDObserver(w, newIssued(), o.numbered)
	for _, name := range allLocks {
		o.locks = append(o.locks, newSeenLock(o, name))
	}
	if w.jobs {
		o.locks = append(o.locks, newSeenLock(o, jobLock))
	}
	if w.schedules {
		o.jobs = newJobObserver(o)
		for _, name := range scheduledLocks {
			o.locks = append(o.locks, newSeenLock(o, name))
		}
	}
	for _, name := range slices.Concat(barrierNames, latchNames) {
		o.seenGates = append(o.seenGates, &seenGate{name: name, latch: slices.Contains(latchNames, name), history: recorder{w: w, name: name, isGate: true}})
	}
	return o
}

// observe examines an entry when the first node applies it.
func (o *observer) observe(n *node, e *raft.Entry, res *replicated.Result) {
	if e.Index <= o.applied {
		return
	}
	o.applied = e.Index
	at := position{e.Index, e.Term}
	cmds := o.proposed[at]
	delete(o.proposed, at)
	v := n.machine.service.Live()
	if len(cmds) != len(res.Replies) {
		o.w.fail("entry %d has %d commands and %d replies", e.Index, len(cmds), len(res.Replies))
	}
	if h := o.w.http; h != nil {
		cmds, res = h.observer.observe(n, at, cmds, res)
	}
	o.upTo = v.EndedUpTo()
	o.beforeMarks(e, cmds)
	if o.w.schedules && e.Wall != 0 {
		o.jobs.wall = e.Wall
	}
	o.entry(v, e, cmds, res)
	if o.w.jobs || o.w.schedules {
		o.sameMarks("the state", v, e.Index)
	}
	if o.w.schedules {
		o.jobs.verify(v)
	}
}

// entry checks the replies and events of an entry.
func (o *observer) entry(v replicated.Reader, e *raft.Entry, cmds []replicated.Command, res *replicated.Result) {
	// Even an entry without commands may carry the latest clock reading.
	o.ids.entry(e.Index, e.Term, v.Now(), e.Wall)
	if len(cmds)+len(res.Events) == 0 && !o.ending {
		return
	}
	o.index, o.now, o.floor, o.appended = e.Index, v.Now(), o.maxFence, o.w.oracle.entries[position{e.Index, e.Term}].at
	o.granted, o.events = o.granted[:0], res.Events
	for _, set := range []map[uint64]bool{o.over, o.dead, o.closed, o.handed, o.lost} {
		clear(set)
	}
	clear(o.delayed)
	clear(o.noted)
	clear(o.renewals)
	beats := len(res.Events) == 0 && !o.ending
	for i := range res.Events {
		if ev := &res.Events[i]; ev.Kind == replicated.EventSessionExpired && ev.Reason == "expired" {
			o.expired(ev)
		}
	}
	o.show(cmds, res)
	o.jobs.beginEntry(cmds, res)
	for i := range cmds {
		o.jobs.command(&cmds[i], &res.Replies[i])
		o.command(v, &cmds[i], &res.Replies[i])
		beats = beats && cmds[i].Kind == replicated.KindSessionKeepalive
	}
	for i := range res.Events {
		o.event(&res.Events[i])
	}
	o.inTime()
	if beats {
		return
	}
	o.state(v, res)
}

// fullCheckEvery is the number of entries between checks of all locks. In between, only locks
// mentioned by a command, reply, event or transition are checked.
const fullCheckEvery = 8

// state compares the current lock state with the effects that the entry reported.
func (o *observer) state(v replicated.Reader, res *replicated.Result) {
	if len(o.granted) > 1 {
		o.w.operated("two grants in one entry")
	}
	o.changes(res.Changes)
	for i := range o.events {
		if l := o.lockOrNil(o.events[i].Name); l != nil {
			l.touched = true
		}
	}
	o.ending = false
	whole := len(o.dead) > 0 || o.index%fullCheckEvery == 0
	for _, l := range o.locks {
		if whole || l.touched || l.ending() {
			info, _ := v.Lock(namespace, l.name)
			l.verify(o, &info)
		}
		l.touched = false
		o.ending = o.ending || l.ending()
	}
	for _, l := range o.locks {
		l.served(o)
	}
	for _, m := range o.seenGates {
		m.verify(o)
	}
	o.checkNoCycles()
	o.ids.compare(v)
	for id := range o.dead { // iteration order does not matter
		o.sessions[id].acquires = nil
	}
	if f := v.Fence(); f != o.maxFence && (o.w.http == nil || f != o.w.http.observer.fence) {
		o.w.fail("entry %d: the last fence is %d, but the last reported fence is %d", o.index, f, o.maxFence)
	}
}

// show prints an entry's effects to the trace.
func (o *observer) show(cmds []replicated.Command, res *replicated.Result) {
	w := o.w
	if w.opt.Trace == nil {
		return
	}
	for i := range cmds {
		c, r := &cmds[i], &res.Replies[i]
		if c.Kind != replicated.KindSessionKeepalive {
			w.show("entry %d at %v: kind %d %q of session %d/%d seq %d: %s %+v", o.index, time.Duration(o.now), c.Kind, c.Name, c.Session, c.Generation, c.Seq, r.Code, r.Lock)
		}
	}
	for i := range res.Events {
		w.show("entry %d emits %+v", o.index, res.Events[i])
	}
}

// inTime checks that no session outlives its deadline in cluster time.
func (o *observer) inTime() {
	for _, s := range o.live {
		if s.deadline <= o.upTo {
			o.w.fail("entry %d: session %d is alive past its deadline %v; expiry has reached %v", o.index, s.id,
				time.Duration(s.deadline), time.Duration(o.upTo))
		}
	}
}

// expired checks that a session did not expire early.
func (o *observer) expired(ev *replicated.Event) {
	w, s := o.w, o.sessions[ev.Session]
	switch {
	case s == nil || s.ended:
		w.fail("entry %d expires session %d, which does not exist", o.index, ev.Session)
	case o.now < s.deadline:
		w.fail("entry %d expires session %d at %v; its deadline is %v", o.index, s.id, time.Duration(o.now), time.Duration(s.deadline))
	}
	for _, c := range w.clients {
		if own := c.session; !c.clockUnreliable() && own != nil && own.id == s.id && !c.down && own.remainingAt(w.now) > 0 {
			w.fail("entry %d expires session %d %v before the lease of client %d ends", o.index, s.id, own.remainingAt(w.now), c.number)
		}
	}
	o.end(s)
}

func (o *observer) end(s *seenSession) {
	s.ended = true
	o.live = slices.DeleteFunc(o.live, func(l *seenSession) bool { return l == s })
	o.dead[s.id] = true
	for _, a := range s.acquires { // iteration order does not matter
		if a.phase == phaseQueued {
			a.phase = phaseOver
		}
	}
	s.replies = nil
	s.ack = 0
	o.ids.sessionOver(s.id)
}

func (o *observer) event(ev *replicated.Event) {
	s := o.sessions[ev.Session]
	switch ev.Kind {
	case replicated.EventGranted:
		if s == nil || s.ended && !o.closed[ev.Session] {
			o.w.fail("entry %d grants %s to session %d, which has ended", o.index, ev.Name, ev.Session)
		}
		o.granting(s, ev)
	case replicated.EventTimedOut:
		if s != nil && !s.ended {
			o.timedOut(s, ev.Ticket)
		}
	case replicated.EventLost:
		if ev.Reason == "" {
			o.w.fail("entry %d notifies session %d of the loss of %s without a reason", o.index, ev.Session, ev.Name)
		}
		o.lost[ev.Fence] = true
	}
}

// command checks the reply to a command.
func (o *observer) command(v replicated.Reader, c *replicated.Command, r *replicated.Reply) {
	if r.Code == replicated.CodeQuota {
		o.checkQuotaRejection(c, r)
	}
	if isQuotaSeed(o.w.opt.Seed) && o.checkReserves(v, c, r) {
		return
	}
	switch c.Kind {
	case replicated.KindQuotaSet:
		o.quotaChanged(v, c.Body.(*replicated.QuotaSet), r)
		return
	case replicated.KindServing:
		o.served()
		return
	case replicated.KindSessionOpen:
		o.opened(c, r)
		return
	case replicated.KindLockTake:
		o.touches(c)
		o.checkTake(c, r)
		return
	case replicated.KindLockForceRelease:
		o.touches(c)
		o.forced(c, r)
		return
	case replicated.KindFenceAdvance:
		o.fenceAdvanced(c.Body.(*replicated.FenceAdvance), r)
		return
	case replicated.KindFinishUpgrade:
		o.finished = true
		return
	case replicated.KindTick, replicated.KindInit, replicated.KindNotServing, replicated.KindEnableJobs,
		replicated.KindSetSecret, replicated.KindSetDefault:
		return
	case replicated.KindSetSequenceBase:
		if o.ids.lastID == 0 {
			o.ids.lastID = uint64(c.Body.(*replicated.SetSequenceBase).Base)
		}
		return
	case replicated.KindTimestampWindow, replicated.KindWorkerAcceptClock, replicated.KindWorkerConfirm:
		o.ids.command(c, r)
		return
	}
	if c.Session == 0 {
		o.ids.command(c, r)
		return
	}
	o.request(v, c, r)
}

// request checks the reply to a command within a session.
func (o *observer) request(v replicated.Reader, c *replicated.Command, r *replicated.Reply) {
	s := o.sessions[c.Session]
	right := s != nil && !s.ended && (c.Kind == replicated.KindSessionResume || c.Generation == s.generation)
	switch r.Code {
	case replicated.CodeSessionExpired:
		if right && c.Kind != replicated.KindSessionResume {
			o.w.fail("entry %d: session %d is alive but reported as expired", o.index, c.Session)
		}
		return
	case replicated.CodeSessionUnknown, replicated.CodeDenied, replicated.CodeRequestReused, replicated.CodeWindowFull:
		o.w.fail("entry %d: a request of session %d, seq %d returns %s", o.index, c.Session, c.Seq, r.Code)
	}
	if !right {
		o.w.fail("entry %d executes a request of session %d, generation %d, which has ended", o.index, c.Session, c.Generation)
	}
	ack := c.Ack
	if ack == 0 && c.Kind != replicated.KindSessionKeepalive && c.Kind != replicated.KindSessionResume {
		ack = c.Seq
	}
	s.ack = max(s.ack, ack)
	o.touches(c)
	switch {
	case c.Kind == replicated.KindSessionKeepalive:
		o.renewed(v, s, r)
	case c.Kind == replicated.KindSessionResume:
		o.resumed(v, s, r)
	case r.Code == replicated.CodeRequestStale:
		if c.Seq >= s.ack {
			o.w.fail("entry %d: seq %d of session %d was not acknowledged, but its reply is gone", o.index, c.Seq, s.id)
		}
	case c.Kind == replicated.KindSessionClose:
		o.closed[s.id] = true
		o.end(s)
	case c.Kind == replicated.KindLockAcquire, c.Kind == replicated.KindLockAcquireAll, c.Kind == replicated.KindBarrierWait,
		c.Kind == replicated.KindLatchWait:
		o.acquired(s, c, r)
	case o.repeated(s, c.Seq, r):
	case c.Kind == replicated.KindLockDone:
		o.done(v, s, c, r)
	case c.Kind == replicated.KindLockUnmark:
		o.unmarked(c, r)
	case isID(c.Kind):
		o.ids.command(c, r)
	case r.Code == replicated.OK:
		o.executed(s, c, r)
	}
}

// touches flags the locks that a command refers to.
func (o *observer) touches(c *replicated.Command) {
	if l := o.lockOrNil(c.Name); l != nil {
		l.touched = true
	}
	if replicated.As[*replicated.AcquireAll](c.Body) != nil {
		for _, name := range c.Body.(*replicated.AcquireAll).Names {
			o.lock(name).touched = true
		}
	}
}

// executed records the effects of a command's first execution.
func (o *observer) executed(s *seenSession, c *replicated.Command, r *replicated.Reply) {
	switch c.Kind {
	case replicated.KindLockRelease:
		o.released(s, c, c.Body.(*replicated.Release).Fence, r)
	case replicated.KindLockFail:
		o.released(s, c, c.Body.(*replicated.Fail).Fence, r)
	case replicated.KindLockCancel:
		if a := s.acquires[c.Body.(*replicated.Cancel).Ticket]; r.Lock.State == replicated.StateCancelled && a != nil && a.phase == phaseQueued {
			a.phase = phaseOver
		}
	case replicated.KindLockHandOver:
		o.handedOver(s, c, r)
	case replicated.KindElectionProclaim:
		o.proclaimed(s, c)
	case replicated.KindLatchSet, replicated.KindLatchCountDown:
		o.counted(c, r)
	}
}

// repeated reports whether a request is a duplicate, and checks that a duplicate gets the original
// reply.
func (o *observer) repeated(s *seenSession, seq uint64, r *replicated.Reply) bool {
	d := replyDigest(r)
	first, known := s.replies[seq]
	if !known {
		s.replies[seq] = d
		return false
	}
	o.w.operated("response from the reply cache")
	if first != d {
		o.w.fail("entry %d: seq %d of session %d gets a different reply than before: the command was executed twice", o.index, seq, s.id)
	}
	return true
}

func (o *observer) opened(c *replicated.Command, r *replicated.Reply) {
	if r.Code != replicated.OK {
		return
	}
	x := r.Session
	if s := o.sessions[x.ID]; s != nil {
		if s.ended {
			o.w.fail("entry %d opens session %d, which has ended", o.index, x.ID)
		}
		return // duplicate
	}
	s := &seenSession{id: x.ID, ttl: x.TTL, deadline: o.now + x.TTL, renewed: o.now, replies: map[uint64]uint64{}, acquires: map[uint64]*acquire{}}
	o.sessions[x.ID] = s
	o.live = append(o.live, s)
}

func (o *observer) renewed(v replicated.Reader, s *seenSession, r *replicated.Reply) {
	if r.Code != replicated.OK {
		return
	}
	if s.deadline <= v.EndedUpTo() {
		o.w.fail("entry %d renews session %d after its deadline %v", o.index, s.id, time.Duration(s.deadline))
	}
	s.renewed = o.now
	s.deadline = max(s.deadline, o.now+s.ttl)
	if r.Session.Deadline != s.deadline || r.Session.Now != o.now {
		o.w.fail("entry %d reports to session %d the deadline %v at %v; want %v at %v", o.index, s.id, time.Duration(r.Session.Deadline),
			time.Duration(r.Session.Now), time.Duration(s.deadline), time.Duration(o.now))
	}
}

// served extends every session by its grace period, so that a leader that was unreachable does not
// expire sessions that clients could not renew.
func (o *observer) served() {
	late := false
	for _, s := range o.live {
		grace := min(s.ttl, 2*int64(electionMax)+s.ttl/3)
		if d := min(o.now+grace, s.renewed+2*s.ttl); d > s.deadline {
			s.deadline, late = d, true
		}
	}
	if late {
		o.w.operated("sessions received a grace period")
	}
}

// resumed checks that the new process received all holds and that the previous process is fenced
// out.
func (o *observer) resumed(v replicated.Reader, s *seenSession, r *replicated.Reply) {
	if r.Code != replicated.OK {
		return
	}
	x := r.Session
	if x.Generation == s.generation {
		return // duplicate
	}
	if x.Generation < s.generation {
		o.w.fail("entry %d lowers the generation of session %d from %d to %d", o.index, s.id, s.generation, x.Generation)
	}
	for i := range o.events { // grants made earlier in this entry
		if ev := &o.events[i]; ev.Kind == replicated.EventGranted && ev.Session == s.id && ev.Generation < x.Generation {
			o.granting(s, ev)
		}
	}
	s.generation = x.Generation
	o.ids.sessionOver(s.id)
	for i := range x.Holds {
		o.renewedHold(s, &x.Holds[i])
	}
	o.renewed(v, s, r)
}

func (o *observer) lockOrNil(name string) *seenLock {
	for _, l := range o.locks {
		if l.name == name {
			return l
		}
	}
	return nil
}

func (o *observer) lock(name string) *seenLock {
	if l := o.lockOrNil(name); l != nil {
		return l
	}
	o.w.fail("entry %d refers to lock %q, which no client requested", o.index, name)
	return nil
}
