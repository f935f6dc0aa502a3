package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
	"github.com/coordd/coordd/pkg/client/fence"
)

// checkNotification checks that the session state reported to a client is backed by an applied
// entry.
func (o *observer) checkNotification(s *clientSession, r *replicated.SessionReply) {
	if seen := o.sessions[r.ID]; seen == nil || !seen.ended && r.Deadline > seen.deadline {
		o.w.fail("client %d: session %d has the reported deadline %v, which no entry set", s.c.number, r.ID, time.Duration(r.Deadline))
	}
}

// checkUnlisted checks that a keepalive response without lists hides no loss. before lists the
// client's holds from before the first attempt.
func (o *observer) checkUnlisted(s *clientSession, before []*core.Hold, a *response) {
	o.w.operated("renewal without lists")
	for _, h := range before {
		if end := o.endedAt[h.Fence]; h.Ended == nil && end != 0 && end < a.index {
			o.w.fail("entry %d renews client %d without lists; want the lists, because entry %d ended its hold of %s under fence %d",
				a.index, s.c.number, end, h.Name, h.Fence)
		}
	}
}

// checkResponse checks that a response reflects an applied entry, not merely a proposed one.
func (o *observer) checkResponse(own *clientSession, seq uint64, a *response) {
	s := o.sessions[own.id]
	if a.index > o.applied || s == nil {
		o.w.fail("client %d gets a response from entry %d, which no node applied", own.c.number, a.index)
	}
	if s.ended {
		return
	}
	if l := a.reply.Lock; l != nil && l.State == replicated.StateGranted {
		own.grantedRightly(o, s, seq, l)
		return
	}
	if first, known := s.replies[seq]; known && first != replyDigest(&a.reply) {
		o.w.fail("client %d gets a reply to seq %d of session %d that differs from the stored reply", own.c.number, seq, own.id)
	} else if !known && s.acquires[seq] == nil && seq >= s.ack {
		o.w.fail("client %d gets a reply to seq %d of session %d, which was never executed", own.c.number, seq, own.id)
	}
}

// grantedRightly checks that a grant in a response was made by an entry.
func (s *clientSession) grantedRightly(o *observer, seen *seenSession, seq uint64, l *replicated.LockReply) {
	a := seen.acquires[seq]
	fences := []uint64{l.Fence}
	for i := range l.Fences {
		fences = append(fences, l.Fences[i].Fence)
	}
	for _, f := range fences {
		g := o.fences[f]
		switch {
		case f == 0 && a != nil && a.at != 0 && o.waitsAtGate(a) != nil:
		case g.acquire != nil && (g.acquire == a || a == nil && g.reentrantFor(s.id)):
		default:
			o.w.fail("client %d receives fence %d for seq %d of session %d, which no entry granted", s.c.number, f, seq, s.id)
		}
	}
}

// reentrantFor reports whether the session could have re-entered this hold.
func (g grant) reentrantFor(session uint64) bool { return g.key.session == session }

// believed checks that a hold that a client starts using was granted to it, and that no other
// client assumes a conflicting hold.
func (o *observer) believed(h *hold) {
	g := o.fences[h.Fence]
	if g.acquire == nil || g.lock != h.Name || g.key != (ticketKey{h.s.id, h.ticket}) || g.mode != h.mode || g.ends() != h.Until {
		o.w.fail("client %d assumes that it holds %s under fence %d, ticket %d, mode %d, until %d; the grant is %q: %+v", h.s.c.number, h.Name, h.Fence,
			h.ticket, h.mode, h.Until, g.lock, g.acquire)
	}
	if !o.excused(h) {
		o.alone(h.Name, g.acquire)
	}
	o.lock(h.Name).history.learned(h.Fence)
}

// checkRead compares a read's result with the state at its index. A linearizable read must also
// reflect everything acknowledged before it was sent.
func (o *observer) checkRead(n *node, q *query, s *readResult) {
	at := n.machine.applied
	if !q.stale && at < q.floor && !o.w.opt.unproven {
		o.w.fail("node %d reads at %d, but %d was acknowledged before the request", n.id, at, q.floor)
	}
	if q.origin != nil || q.job != nil || q.run != nil {
		return
	}
	if q.lock == "" {
		if x := o.ids.sequences[s.id]; s.found && (x == nil || x.at(at) != s.next) {
			o.w.fail("node %d reads at %d that sequence %d continues at %d, which contradicts the log", n.id, at, s.id, s.next)
		}
		return
	}
	if m := o.lock(q.lock).at(at); m.holds != s.held || m.digest != s.digest {
		o.w.fail("node %d reads at %d that %s is held by %v; want %v", n.id, at, q.lock, HeldIn(s.held), HeldIn(m.holds))
	}
}

// read records the response to a read.
func (o *observer) read(c *client, q *query, a *response, begun time.Duration) {
	if q.lock != "" && !q.stale {
		o.lock(q.lock).history.read(c, a.seen.held, begun)
	}
}

// gate protects the resource behind a lock, using the product's fence.Gate. It admits writes in
// fencing token order and rejects stale ones. Shared holders do not conflict with each other.
type gate struct {
	fence.Gate
	ordinal int // ordinal of the newest grant that wrote
	by      *clientSession
}

// write writes to the protected resource if the hold is still valid by the client's clock.
func (h *hold) write() {
	if !h.held() {
		return
	}
	c, w := h.s.c, h.s.c.w
	d := c.rnd.between(100*time.Microsecond, 20*time.Millisecond)
	late := w.faulty && w.lateWrites > 0
	if late {
		w.lateWrites--
		w.happened("resource write in flight for a long time")
		d = c.rnd.between(20*time.Millisecond, 2*c.ttl)
	}
	w.after(d, func() { w.seen.write(h, late) })
}

// write handles a write that arrives at the gate.
func (o *observer) write(h *hold, late bool) {
	w := o.w
	g := o.gates[h.Name]
	if g == nil {
		g = &gate{}
		o.gates[h.Name] = g
	}
	if h.mode == replicated.Semaphore { // semaphores are not fenced
		w.served("write")
		return
	}
	_, newest := g.Seen()
	of := fence.Hold(fence.Exclusive(h.Fence))
	if h.mode == replicated.Shared {
		of = fence.Shared(h.Fence)
	}
	if g.Check(of) != nil {
		if late {
			w.operated("late write rejected")
		} else {
			w.operated("write of an earlier holder rejected")
		}
		return
	}
	ordinal := o.fences[h.Fence].ordinal
	if h.mode == replicated.Exclusive && ordinal < g.ordinal {
		w.fail("client %d writes under fence %d of %s; a later grant already wrote under %d", h.s.c.number, h.Fence, h.Name, newest)
	}
	if h.Fence == newest && g.by != nil && g.by != h.s {
		w.fail("clients %d and %d both write under fence %d of %s", g.by.c.number, h.s.c.number, h.Fence, h.Name)
	}
	if h.Fence >= newest {
		g.ordinal, g.by = ordinal, h.s
	}
	w.served("write")
}

// atEnd checks at the end of a run that the leader's state contains every hold that a client
// assumes.
func (o *observer) atEnd() {
	l := o.w.leader()
	v := l.machine.service.Live()
	for _, c := range o.w.clients {
		if c.session == nil {
			continue
		}
		for _, h := range c.session.holds() {
			info, _ := v.Lock(namespace, h.Name)
			listed := slices.ContainsFunc(info.Holders, func(i replicated.HolderInfo) bool { return i.Fence == h.Fence })
			if h.isAssumedHeld() && !o.excused(h) && !listed {
				o.w.fail("client %d assumes that it holds %s under fence %d; the leader has %+v", c.number, h.Name, h.Fence, info.Holders)
			}
		}
	}
	o.endHistories()
}

// oneWaiting returns a random session, other than but, that waits exclusively for just this lock.
// It returns 0 if there is none.
func (o *observer) oneWaiting(rnd *stream, lock string, but uint64) uint64 {
	var found []uint64
	for _, a := range o.lock(lock).queue {
		if a.key.session != but && len(a.names) == 1 && a.mode == replicated.Exclusive {
			found = append(found, a.key.session)
		}
	}
	if len(found) == 0 {
		return 0
	}
	return found[rnd.intn(len(found))]
}
