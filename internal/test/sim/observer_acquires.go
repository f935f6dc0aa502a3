package sim

import (
	"math"
	"slices"

	replicated "github.com/coordd/coordd/internal/machine"
)

// acquire is an executed request for locks, or a wait at a barrier or a latch.
type acquire struct {
	key       ticketKey
	number    int // execution order
	names     []string
	mode      replicated.Mode
	count     uint64 // permits
	limit     uint64 // semaphore limit; 0 for a lock
	parties   uint64 // barrier size
	delay     int64
	maxHold   int64
	until     int64 // wait deadline
	holding   []uint64
	reentrant bool
	value     string // candidate value, then the latest proclaimed value
	first     uint64 // digest of the candidate value
	at        int64  // cluster time of the grant

	phase   phase
	fences  []uint64 // parallel to names; 0 if not granted
	entries []uint64 // reentrant entry counts, parallel to names
	exempt  bool     // the hold was force-released immediately
}

// phase is the progress of an acquire.
type phase uint8

const (
	phaseQueued phase = iota + 1
	phaseGranted
	phaseOver
)

// newAcquire builds an acquire from its command.
func (o *observer) newAcquire(s *seenSession, c *replicated.Command) *acquire {
	o.acquires++
	a := &acquire{key: ticketKey{s.id, c.Seq}, number: o.acquires, names: []string{c.Name}, mode: replicated.Exclusive, count: 1}
	wait := int64(0)
	switch q := c.Body.(type) {
	case *replicated.Acquire:
		a.mode, a.limit, a.delay, a.maxHold, a.holding, a.reentrant = q.Mode, q.Limit, q.Delay, q.MaxHold, q.Holding, q.Reentrant
		a.value, a.count, wait = string(q.Value), max(q.Count, 1), q.Wait
	case *replicated.AcquireAll:
		a.names, a.delay, a.maxHold, a.holding, wait = q.Names, q.Delay, q.MaxHold, q.Holding, q.Wait
	case *replicated.BarrierWait:
		a.parties, wait = q.Parties, q.Wait
	case *replicated.LatchWait:
		wait = q.Wait
	}
	a.fences, a.entries, a.first = make([]uint64, len(a.names)), make([]uint64, len(a.names)), digestOf(a.value)
	if a.until = o.now + wait; wait == replicated.NoWaitLimit {
		a.until = math.MaxInt64
	}
	return a
}

// waitsAtGate returns the barrier or latch that a waits at, or nil.
func (o *observer) waitsAtGate(a *acquire) *seenGate { return o.gate(a.names[0]) }

// ends returns the time at which the hold's max-hold expires, or 0 if it has none.
func (a *acquire) ends() int64 {
	if a.maxHold == 0 {
		return 0
	}
	return a.at + a.maxHold
}

// moves advances an acquire to a phase and checks that it does not regress.
func (o *observer) moves(a *acquire, to phase) {
	if a.phase > to {
		o.w.fail("entry %d: acquire %d of session %d regresses from phase %d to %d", o.index, a.key.seq, a.key.session, a.phase, to)
	}
	a.phase = to
}

// acquired checks the reply to an acquire or to a retry of it.
func (o *observer) acquired(s *seenSession, c *replicated.Command, r *replicated.Reply) {
	a := s.acquires[c.Seq]
	granted := r.Lock != nil && r.Lock.State == replicated.StateGranted
	queued := r.Lock != nil && r.Lock.State == replicated.StateQueued
	if a == nil {
		if granted && o.entered(s, c, r) {
			return
		}
		if !granted && !queued {
			if !o.repeated(s, c.Seq, r) {
				o.checkRejection(s, c, r)
			}
			return
		}
		a = o.newAcquire(s, c)
		s.acquires[c.Seq] = a
		o.enqueue(a)
	}
	switch {
	case granted:
		o.grants(s, a, r)
		o.moves(a, phaseGranted)
	case queued:
		o.moves(a, phaseQueued)
	default: // the ticket was rejected and has ended
		o.moves(a, phaseOver)
	}
}

// enqueue appends an acquire to the queue of each of its locks. An immediate grant dequeues it in
// the same entry.
func (o *observer) enqueue(a *acquire) {
	if m := o.waitsAtGate(a); m != nil {
		m.arrives(o, a)
		return
	}
	for _, name := range a.names {
		l := o.lock(name)
		l.queue = append(l.queue, a)
	}
}

// grants records the fencing tokens in a reply.
func (o *observer) grants(s *seenSession, a *acquire, r *replicated.Reply) {
	if m := o.waitsAtGate(a); m != nil {
		m.passes(o, a)
		return
	}
	if len(a.names) == 1 {
		o.grant(s, a, a.names[0], r.Lock.Fence)
		return
	}
	// A retry may omit locks that have been released.
	if a.at == 0 && len(r.Lock.Fences) != len(a.names) {
		o.w.fail("entry %d: acquire %d of session %d requests %d locks but is granted %d", o.index, a.key.seq, s.id, len(a.names), len(r.Lock.Fences))
	}
	first := a.at == 0
	for i := range r.Lock.Fences {
		f := &r.Lock.Fences[i]
		if first && f.Name != a.names[i] || !slices.Contains(a.names, f.Name) {
			o.w.fail("entry %d: acquire %d of session %d is granted %q, which does not match its request", o.index, a.key.seq, s.id, f.Name)
		}
		o.grant(s, a, f.Name, f.Fence)
	}
}

// entered handles the reply to an acquire that re-enters the caller's own hold.
func (o *observer) entered(s *seenSession, c *replicated.Command, r *replicated.Reply) bool {
	if q, ok := c.Body.(*replicated.Acquire); !ok || !q.Reentrant || !slices.Contains(q.Holding, r.Lock.Fence) {
		return false
	}
	g, known := o.fences[r.Lock.Fence]
	if !known || g.lock != c.Name || g.key.session != s.id {
		o.w.fail("entry %d: session %d enters %s under fence %d, which it does not hold", o.index, s.id, c.Name, r.Lock.Fence)
	}
	if !o.repeated(s, c.Seq, r) {
		*g.inside()++
		o.w.operated("hold reentered")
	}
	return true
}

// checkRejection checks that the rejection of an acquire is justified.
func (o *observer) checkRejection(s *seenSession, c *replicated.Command, r *replicated.Reply) {
	names := []string{c.Name}
	if replicated.As[*replicated.AcquireAll](c.Body) != nil {
		names = c.Body.(*replicated.AcquireAll).Names
	}
	switch r.Code {
	case replicated.CodeLocked:
		for _, name := range names {
			if m := o.gate(name); m != nil || o.lock(name).inUse(o) {
				return
			}
		}
		o.w.fail("entry %d denies %s to session %d although it has no holders or waiters", o.index, names[0], s.id)
	case replicated.CodeBadRequest:
		a := o.newAcquire(s, c)
		if !slices.ContainsFunc(a.holding, func(f uint64) bool {
			g := o.fences[f]
			return g.acquire != nil && g.key.session == s.id && g.mode == replicated.Shared && a.mode == replicated.Exclusive && slices.Contains(names, g.lock)
		}) {
			o.w.fail("entry %d: the valid request of session %d for %v is rejected as invalid: %+v", o.index, s.id, names, r.Detail)
		}
	case replicated.CodeLimitMismatch:
		o.w.operated("limit mismatch rejected")
		if m := o.gate(c.Name); m == nil && replicated.As[*replicated.Acquire](c.Body) != nil && !o.lock(c.Name).inUse(o) {
			o.w.fail("entry %d denies %s to session %d for a limit mismatch although it is unused", o.index, names[0], s.id)
		}
	case replicated.CodeDeadlock:
		o.w.operated("deadlock rejected")
		if a := o.newAcquire(s, c); !o.inCycle(a) {
			o.w.fail("entry %d: session %d, which declares the holds %v and waits for %v, gets a deadlock error without a cycle; %v", o.index, s.id, a.holding, names, r.Detail.Cycle)
		}
		if r.Detail == nil || len(r.Detail.Cycle) == 0 {
			o.w.fail("entry %d denies %v to session %d for a deadlock without reporting the cycle", o.index, names, s.id)
		}
	}
}

// granting handles a grant event.
func (o *observer) granting(s *seenSession, ev *replicated.Event) {
	a := s.acquires[ev.Ticket]
	if a == nil || !slices.Contains(a.names, ev.Name) {
		o.w.fail("entry %d grants %s to ticket %d of session %d, which never requested it", o.index, ev.Name, ev.Ticket, ev.Session)
	}
	if m := o.waitsAtGate(a); m != nil {
		m.passes(o, a)
	} else {
		o.grant(s, a, ev.Name, ev.Fence)
	}
	if !s.ended {
		o.moves(a, phaseGranted)
	}
}

// grant records that a lock was granted to an acquire. The grant must happen once, with a higher
// fencing token than all earlier grants.
func (o *observer) grant(s *seenSession, a *acquire, lock string, fence uint64) {
	w := o.w
	if g, known := o.fences[fence]; known {
		if g.acquire != a || g.lock != lock {
			w.fail("entry %d: fence %d is issued to session %d for %s, but was already issued to session %d for %s", o.index, fence, s.id, lock, g.key.session, g.lock)
		}
		return
	}
	i := slices.Index(a.names, lock)
	if a.fences[i] != 0 {
		w.fail("entry %d: acquire %d of session %d is granted fence %d, but already had %d", o.index, a.key.seq, s.id, fence, a.fences[i])
	}
	if a.at == 0 {
		a.at = o.now
	}
	o.recordFence(a, i, fence, 0)
}

// recordFence records a new fencing token.
func (o *observer) recordFence(a *acquire, i int, fence, old uint64) {
	if fence <= o.floor {
		o.w.fail("entry %d: fence %d of %s is not above the earlier fence %d", o.index, fence, a.names[i], o.floor)
	}
	if a.fences[i] = fence; old == 0 {
		a.entries[i] = 1
	}
	o.maxFence = max(o.maxFence, fence)
	o.fences[fence] = grant{a.names[i], a, len(o.fences), old}
	o.granted = append(o.granted, fence)
	o.lock(a.names[i]).touched = true
}

// numbered records the fencing token of a reservation in a gapless sequence.
func (o *observer) numbered(fence uint64) {
	if _, known := o.fences[fence]; known || fence <= o.floor {
		o.w.fail("entry %d: fence %d of a reservation is not above %d, or is already in use", o.index, fence, o.floor)
	}
	o.maxFence = max(o.maxFence, fence)
	o.fences[fence] = grant{lock: "a number", acquire: &acquire{}}
}

// renewedHold records that a hold got a new fencing token because another process resumed its
// session.
func (o *observer) renewedHold(s *seenSession, h *replicated.Hold) {
	a := s.acquires[h.Ticket]
	i := -1
	if a != nil {
		i = slices.Index(a.names, h.Name)
	}
	if i < 0 || a.fences[i] == 0 {
		o.w.fail("entry %d: resumed session %d holds %s, which was not granted to ticket %d", o.index, s.id, h.Name, h.Ticket)
	}
	old := a.fences[i]
	if old == h.Fence {
		o.w.fail("entry %d: resumed session %d still holds %s under the old fence %d", o.index, s.id, h.Name, old)
	}
	o.over[old] = true
	o.renewals[old] = h.Fence
	o.recordFence(a, i, h.Fence, old)
}

func (o *observer) timedOut(s *seenSession, seq uint64) {
	a := s.acquires[seq]
	if a == nil || o.now < a.until {
		o.w.fail("entry %d times out ticket %d of session %d too early", o.index, seq, s.id)
	}
	o.moves(a, phaseOver)
}

// inside returns a pointer to the hold's entry count.
func (g grant) inside() *uint64 { return &g.entries[slices.Index(g.names, g.lock)] }

// ownGrant returns the grant of a fencing token, which must belong to this session and lock.
func (o *observer) ownGrant(s *seenSession, what, lock string, fence uint64) grant {
	g, known := o.fences[fence]
	if !known || g.key.session != s.id || g.lock != lock {
		o.w.fail("entry %d: session %d %s %s under fence %d, which it never had", o.index, s.id, what, lock, fence)
	}
	return g
}

// gone records the end of a hold. An acquire ends when all its holds have ended.
func (o *observer) gone(g grant, fence uint64) {
	o.over[fence] = true
	if !slices.ContainsFunc(g.fences, func(f uint64) bool { return f != fence && !o.over[f] && o.holdExists(f) }) {
		g.phase = phaseOver
	}
}

func (o *observer) released(s *seenSession, c *replicated.Command, f uint64, r *replicated.Reply) {
	g := o.ownGrant(s, "releases", c.Name, f)
	if r.Lock.Entries > 0 {
		in := g.inside()
		if *in--; *in != r.Lock.Entries {
			o.w.fail("entry %d reports to session %d that %d entries of %s remain; want %d", o.index, s.id, r.Lock.Entries, c.Name, *in)
		}
		o.w.operated("reentrant hold released by one level")
		return
	}
	if n := *g.inside(); n > 1 {
		if !o.isLost(c.Name, f) || o.finished {
			o.w.fail("entry %d frees %s of session %d, which has entered it %d times", o.index, c.Name, s.id, n)
		}
		// Until the upgrade is finished, a single release frees all entries of a revoked hold
		// (docs/reference/failures.md). The holder may not have been notified yet.
		g.exempt = true
	}
	o.gone(g, f)
}

func (o *observer) handedOver(s *seenSession, c *replicated.Command, r *replicated.Reply) {
	if r.Lock.State != replicated.StateHandedOver {
		o.w.operated("handover requested")
		return
	}
	o.w.operated("handed over")
	g := o.ownGrant(s, "hands over", c.Name, c.Body.(*replicated.HandOver).Fence)
	o.gone(g, c.Body.(*replicated.HandOver).Fence)
	o.handed[r.Lock.Fence] = true
	if !slices.ContainsFunc(o.events, func(ev replicated.Event) bool {
		return ev.Kind == replicated.EventGranted && ev.Session == c.Body.(*replicated.HandOver).To && ev.Name == c.Name && ev.Fence == r.Lock.Fence
	}) {
		o.w.fail("entry %d: %s was not handed over from session %d to %d under fence %d as reported", o.index, c.Name, s.id, c.Body.(*replicated.HandOver).To, r.Lock.Fence)
	}
}

func (o *observer) proclaimed(s *seenSession, c *replicated.Command) {
	g := o.ownGrant(s, "proclaims for", c.Name, c.Body.(*replicated.Proclaim).Fence)
	if l := o.lock(c.Name); o.over[c.Body.(*replicated.Proclaim).Fence] || l.find(c.Body.(*replicated.Proclaim).Fence) == nil && !slices.Contains(o.granted, c.Body.(*replicated.Proclaim).Fence) {
		o.w.fail("entry %d: session %d proclaims for %s under the stale fence %d", o.index, s.id, c.Name, c.Body.(*replicated.Proclaim).Fence)
	}
	g.value = string(c.Body.(*replicated.Proclaim).Value)
	o.lock(c.Name).history.add(Op{Kind: OpProclaim, Fence: c.Body.(*replicated.Proclaim).Fence, Value: digestOf(c.Body.(*replicated.Proclaim).Value), Call: o.appended, Return: o.w.now})
	o.w.operated("proclaimed")
}

func (o *observer) forced(c *replicated.Command, r *replicated.Reply) {
	if r.Code != replicated.OK {
		return
	}
	f := c.Body.(*replicated.Force).Fence
	g := o.fences[f]
	if g.lock != c.Name {
		o.w.fail("entry %d force-releases fence %d of %s, which belongs to %q", o.index, f, c.Name, g.lock)
	}
	if r.Lock.State == replicated.StateReleased && !c.Body.(*replicated.Force).Now {
		o.w.fail("entry %d frees %s immediately although its holder's lease may be valid (fence %d)", o.index, c.Name, f)
	}
	if r.Lock.State == replicated.StateReleased {
		g.exempt = true // only the fencing token protects against this holder
		o.gone(g, f)
		return
	}
	if o.isLost(c.Name, f) {
		return // the earlier loss determines how long the hold blocks the lock
	}
	s := o.sessions[g.key.session]
	least := s.deadline // may be in the past while expiry is paused
	if g.delay > 0 {
		least = max(least, o.now+g.delay)
	}
	if r.Lock.Until < least {
		o.w.fail("entry %d force-releases %s and blocks it until %d; its holder's lease ends at %d, and its delay is %d",
			o.index, c.Name, r.Lock.Until, s.deadline, g.delay)
	}
	o.delayed[f] = r.Lock.Until
}
