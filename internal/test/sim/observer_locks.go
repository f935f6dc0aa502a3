package sim

import (
	"math"
	"slices"
	"sort"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
)

// seenHold is one hold of a lock as reconstructed from the log.
type seenHold struct {
	fence   uint64
	of      *acquire
	delayed bool
	until   int64 // end of the lock-delay
}

// seenLock is a lock as reconstructed from the log.
type seenLock struct {
	name    string
	holds   []seenHold // ordered by fencing token
	queue   []*acquire // waiters in arrival order
	line    []moment   // all past states
	number  uint64     // number of its last transition
	touched bool       // by the current entry
	highest uint64     // highest fencing token
	history recorder
}

// moment is the state of a lock, starting at a log index.
type moment struct {
	index  uint64
	holds  string // see heldBy
	digest fnv    // also covers values and delays
}

func newSeenLock(o *observer, name string) *seenLock {
	return &seenLock{name: name, line: []moment{{digest: fnvBegin}}, history: recorder{w: o.w, name: name}}
}

func (l *seenLock) find(fence uint64) *seenHold {
	for i := range l.holds {
		if l.holds[i].fence == fence {
			return &l.holds[i]
		}
	}
	return nil
}

// isLost reports whether a hold has expired or was revoked. That includes the current entry, which the
// lock's holds do not show yet.
func (o *observer) isLost(lock string, fence uint64) bool {
	l := o.lock(lock)
	h := l.find(fence)
	return h != nil && h.delayed || o.delayed[fence] != 0 || l.endOf(o, o.fences[fence].acquire) < math.MaxInt64
}

// ending reports whether any hold has a lock-delay or max-hold deadline.
func (l *seenLock) ending() bool {
	return slices.ContainsFunc(l.holds, func(h seenHold) bool { return h.delayed || h.of.maxHold != 0 })
}

// inUse reports whether the lock has holders or waiters, or was granted in the current entry.
func (l *seenLock) inUse(o *observer) bool {
	return len(l.holds)+len(l.queue) > 0 || slices.ContainsFunc(o.granted, func(f uint64) bool { return o.fences[f].lock == l.name })
}

// holdExists reports whether a hold existed before the current entry or was granted by it.
func (o *observer) holdExists(fence uint64) bool {
	if fence == 0 {
		return false
	}
	return o.lock(o.fences[fence].lock).find(fence) != nil || slices.Contains(o.granted, fence)
}

// fits reports whether a is compatible with the lock's current holds.
func (l *seenLock) fits(a *acquire) bool {
	permits := uint64(0)
	for i := range l.holds {
		of := l.holds[i].of
		if a.mode == replicated.Exclusive || of.mode == replicated.Exclusive {
			return false
		}
		permits += of.count
	}
	return a.limit == 0 || permits+a.count <= a.limit
}

// verify compares a lock's state with its previous state and the entry's reported effects. A hold
// may end only for a valid reason, a new holder must have been next in line, and the queue must
// match the requests in order.
func (l *seenLock) verify(o *observer, info *replicated.LockInfo) {
	l.queue = slices.DeleteFunc(l.queue, func(a *acquire) bool { return a.phase != phaseQueued })
	touched := slices.ContainsFunc(o.granted, func(f uint64) bool { return o.fences[f].lock == l.name })
	if len(info.Holders)+len(info.Queue)+len(l.holds)+len(l.queue) == 0 && !touched {
		return
	}
	before := l.holds
	l.holds = l.now(o, info)
	for i := range before {
		l.compare(o, &before[i])
	}
	for i := range l.holds {
		if h := &l.holds[i]; !slices.ContainsFunc(before, func(b seenHold) bool { return b.fence == h.fence }) {
			l.checkSuccessor(o, h)
		}
	}
	for _, f := range o.granted {
		if g := o.fences[f]; g.lock == l.name && l.find(f) == nil && !o.over[f] && !o.dead[g.key.session] && o.delayed[f] == 0 {
			o.w.fail("entry %d grants %s to session %d under fence %d and revokes it without a reason", o.index, l.name, g.key.session, f)
		}
	}
	l.together(o)
	l.waiting(o, info)
	m := moment{o.index, l.heldBy(), readResultOf(info)}
	if last := l.line[len(l.line)-1]; last.digest != m.digest {
		l.line = append(l.line, m)
	}
	l.record(o, before)
}

// now reads the holds from the state and compares each with its request.
func (l *seenLock) now(o *observer, info *replicated.LockInfo) (holds []seenHold) {
	w := o.w
	for i := range info.Holders {
		h := &info.Holders[i]
		g, known := o.fences[h.Fence]
		if !known || g.lock != l.name || g.key.session != h.Session {
			w.fail("entry %d: session %d holds %s under fence %d, which was never reported", o.index, h.Session, l.name, h.Fence)
		}
		a := g.acquire
		if s := o.sessions[h.Session]; s.ended && !h.Delayed {
			w.fail("entry %d: %s is held by session %d, which has ended", o.index, l.name, h.Session)
		}
		if h.Mode != a.mode || a.limit > 0 && h.Count != a.count || a.limit != info.Limit {
			w.fail("entry %d: session %d holds %s in mode %d, %d of %d; want mode %d, %d of %d", o.index, h.Session, l.name,
				h.Mode, h.Count, info.Limit, a.mode, a.count, a.limit)
		}
		if n := *g.inside(); a.limit == 0 && h.Count != n && !h.Delayed {
			w.fail("entry %d: session %d has entered %s %d times, but the state shows %d", o.index, h.Session, l.name, n, h.Count)
		}
		if h.Until != a.ends() {
			w.fail("entry %d: hold %d of %s expires at %d; want %d, as granted", o.index, h.Fence, l.name, h.Until, a.ends())
		}
		if string(h.Value) != a.value {
			w.fail("entry %d: %s has the value %q; its holder %d set %q", o.index, l.name, h.Value, h.Session, a.value)
		}
		if h.Until != 0 && h.Until <= o.upTo && !h.Delayed {
			w.fail("entry %d: hold %d of %s expires at %v but still exists at %v", o.index, h.Fence, l.name, time.Duration(h.Until), time.Duration(o.upTo))
		}
		next := seenHold{fence: h.Fence, of: a, delayed: h.Delayed}
		if h.Delayed {
			next.until = h.Deadline
		}
		holds = append(holds, next)
	}
	return holds
}

// compare checks how an existing hold has changed.
func (l *seenLock) compare(o *observer, was *seenHold) {
	w, a := o.w, was.of
	s := o.sessions[a.key.session]
	is := l.find(was.fence)
	switch {
	case is == nil:
		if !l.mayEnd(o, was) {
			w.fail("entry %d: session %d lost %s (fence %d, delayed %v) without a reason", o.index, s.id, l.name, was.fence, was.delayed)
		}
		if o.noted[was.fence]&endings == 0 && o.renewals[was.fence] == 0 {
			w.fail("entry %d: hold %d of %s ended without a transition", o.index, was.fence, l.name)
		}
	case was.delayed && (!is.delayed || is.until < was.until):
		w.fail("entry %d: hold %d of %s should block the lock until %d", o.index, was.fence, l.name, was.until)
	case is.delayed && is.until <= o.upTo:
		w.fail("entry %d: hold %d of %s still blocks the lock after its delay ended at %d", o.index, was.fence, l.name, is.until)
	case is.delayed && !was.delayed:
		l.becomesDelayed(o, is, s)
	}
}

// becomesDelayed checks that a lost hold keeps blocking the lock for the required time.
func (l *seenLock) becomesDelayed(o *observer, h *seenHold, s *seenSession) {
	a := h.of
	least := l.endOf(o, a)
	if least < math.MaxInt64 {
		least += a.delay
	}
	switch forced := o.delayed[h.fence]; {
	case forced != 0 && h.until == forced:
	case least == math.MaxInt64 || a.delay == 0:
		o.w.fail("entry %d: hold %d of %s is delayed until %d without a reason", o.index, h.fence, l.name, h.until)
	case h.until < least:
		o.w.fail("entry %d: the ended hold %d of %s blocks the lock only until %d; its delay ends at %d", o.index, h.fence, l.name, h.until, least)
	default:
		o.w.operated("lock-delay after an ended hold")
	}
}

// mayEnd reports whether a hold had a valid reason to end.
func (l *seenLock) mayEnd(o *observer, h *seenHold) bool {
	a := h.of
	s := o.sessions[a.key.session]
	switch {
	case o.over[h.fence]:
		return true
	case h.delayed:
		return o.upTo >= h.until
	case o.closed[s.id]:
		return true
	}
	end := l.endOf(o, a)
	if end < math.MaxInt64 && !o.dead[s.id] {
		o.w.operated("max-hold expired")
		if !o.lost[h.fence] {
			o.w.fail("entry %d ends hold %d of %s without notifying its holder", o.index, h.fence, l.name)
		}
	}
	return end < math.MaxInt64 && (a.delay == 0 || o.upTo >= end+a.delay)
}

// endOf returns when a hold expired, either with its session or by its max-hold, whichever came
// first.
func (l *seenLock) endOf(o *observer, a *acquire) int64 {
	end := int64(math.MaxInt64)
	if s := o.sessions[a.key.session]; o.dead[s.id] && !o.closed[s.id] {
		end = s.deadline
	}
	if a.maxHold > 0 && o.upTo >= a.ends() {
		end = min(end, a.ends())
	}
	return end
}

// checkSuccessor checks that a new holder was next in line and that no other client still assumes a
// conflicting hold.
func (l *seenLock) checkSuccessor(o *observer, h *seenHold) {
	a := h.of
	if !slices.Contains(o.granted, h.fence) {
		o.w.fail("entry %d: session %d newly holds %s under the old fence %d", o.index, a.key.session, l.name, h.fence)
	}
	if h.delayed && o.delayed[h.fence] == 0 {
		o.w.fail("entry %d: new hold %d of %s is already delayed", o.index, h.fence, l.name)
	}
	if o.fences[h.fence].old == 0 && !o.handed[h.fence] && len(l.queue) > 0 && l.queue[0].number < a.number {
		o.w.fail("entry %d: %s is granted to session %d while the earlier session %d still waits", o.index, l.name, a.key.session, l.queue[0].key.session)
	}
	o.alone(l.name, a)
}

// together checks that a lock's holds are compatible and that a multi-lock request got all of its
// locks.
func (l *seenLock) together(o *observer) {
	var modes [4]uint64
	permits := uint64(0)
	for i := range l.holds {
		h := &l.holds[i]
		modes[h.of.mode]++
		permits += h.of.count
		if h.of.mode == replicated.Semaphore && permits > h.of.limit {
			o.w.fail("entry %d: %d permits of %s are held; its limit is %d", o.index, permits, l.name, h.of.limit)
		}
		if slices.Contains(h.of.fences, 0) {
			o.w.fail("entry %d: session %d is granted only some of its requested locks, including %s", o.index, h.of.key.session, l.name)
		}
	}
	switch {
	case modes[replicated.Exclusive] > 1:
		o.w.fail("entry %d: %s has %d exclusive holders", o.index, l.name, modes[replicated.Exclusive])
	case modes[replicated.Exclusive] == 1 && len(l.holds) > 1:
		o.w.fail("entry %d: %s has an exclusive holder and %d others", o.index, l.name, len(l.holds)-1)
	case modes[replicated.Shared] > 1:
		o.w.operated("concurrent readers")
	case modes[replicated.Semaphore] > 1:
		o.w.operated("concurrent permit holders")
	}
}

// waiting checks that the queue contains exactly the pending requests, in arrival order.
func (l *seenLock) waiting(o *observer, info *replicated.LockInfo) {
	for i := range max(len(info.Queue), len(l.queue)) {
		switch {
		case i == len(info.Queue):
			o.w.fail("entry %d: session %d left the queue of %s without a reason", o.index, l.queue[i].key.session, l.name)
		case i == len(l.queue) || l.queue[i].key != (ticketKey{info.Queue[i].Session, info.Queue[i].Ticket}):
			o.w.fail("entry %d: session %d is at the wrong position in the queue of %s", o.index, info.Queue[i].Session, l.name)
		case l.queue[i].until <= o.upTo:
			o.w.fail("entry %d: session %d waits for %s past its deadline %d", o.index, l.queue[i].key.session, l.name, l.queue[i].until)
		}
	}
	if len(l.queue) > 0 && l.queue[0].limit != info.Limit {
		o.w.fail("entry %d: %s has limit %d; its first waiter requested %d", o.index, l.name, info.Limit, l.queue[0].limit)
	}
}

// served checks that the first waiter is not left waiting when it could be granted.
func (l *seenLock) served(o *observer) {
	if len(l.queue) == 0 {
		return
	}
	a := l.queue[0]
	for _, name := range a.names {
		if other := o.lock(name); other.queue[0] != a || !other.fits(a) {
			return
		}
	}
	o.w.fail("entry %d: session %d waits for %v although nothing blocks it", o.index, a.key.session, a.names)
}

// alone checks that no other session's client, by its own clock, still assumes a hold that
// conflicts with a.
func (o *observer) alone(lock string, a *acquire) {
	permits := a.count
	for _, c := range o.w.clients {
		s := c.session
		if s == nil || c.down || s.id == a.key.session {
			continue
		}
		for _, h := range s.holds() {
			of := o.fences[h.Fence].acquire
			if h.Name != lock || !h.isAssumedHeld() || o.excused(h) || of == nil {
				continue
			}
			permits += of.count
			if a.mode == replicated.Shared && of.mode == replicated.Shared || a.mode == replicated.Semaphore && permits <= a.limit {
				continue
			}
			o.w.fail("session %d holds %s, but client %d assumes for another %v that its session %d does (fence %d)", a.key.session, lock, c.number,
				h.remaining(), s.id, h.Fence)
		}
	}
}

// excused reports whether only fencing tokens protect against this holder, because the hold was
// force-released immediately, another process resumed its session, or its clocks are unreliable.
func (o *observer) excused(h *hold) bool {
	of := o.fences[h.Fence].acquire
	return h.s.c.clockUnreliable() || of != nil && of.exempt || o.sessions[h.s.id].generation > h.s.core.Generation
}

// at returns the state of the lock at an index.
func (l *seenLock) at(index uint64) moment {
	i := sort.Search(len(l.line), func(i int) bool { return l.line[i].index > index })
	return l.line[i-1]
}

// heldBy encodes the lock's holds for the history model.
func (l *seenLock) heldBy() string {
	var b []byte
	for i := range l.holds {
		b = addHold(b, l.holds[i].fence, l.holds[i].of)
	}
	return string(b)
}

// addHold appends an encoded hold to a list. A lock's holds are ordered by fencing token.
func addHold(b []byte, fence uint64, a *acquire) []byte {
	return Held{Fence: fence, Mode: byte(a.mode), Count: byte(a.count), Value: digestOf(a.value)}.add(b)
}

// seenHeld encodes the holds that a read returned.
func seenHeld(info *replicated.LockInfo) string {
	var b []byte
	for i := range info.Holders {
		h := &info.Holders[i]
		count := h.Count
		if info.Limit == 0 {
			count = 1 // the digest covers reentrant entry counts
		}
		b = Held{h.Fence, byte(h.Mode), byte(count), digestOf(h.Value)}.add(b)
	}
	return string(b)
}

// readResultOf hashes all fields of a lock read that clients act on.
func readResultOf(info *replicated.LockInfo) fnv {
	d := fnvBegin
	for i := range info.Holders {
		h := &info.Holders[i]
		d = d.word(h.Fence).word(uint64(h.Mode)).word(h.Count).word(uint64(h.Until)).bytes(h.Value)
		if h.Delayed {
			d = d.word(uint64(h.Deadline))
		}
	}
	return d
}

// holderOf returns the fencing token of a random hold of the lock, or 0 if the lock is free.
func (o *observer) holderOf(lock string) uint64 {
	if l := o.lock(lock); len(l.holds) > 0 {
		return l.holds[o.w.act.intn(len(l.holds))].fence
	}
	return 0
}
