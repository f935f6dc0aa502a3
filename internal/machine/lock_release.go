package machine

import (
	"fmt"
	"strings"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/locks"
)

// Release is the command to release a lock.
type Release struct {
	Fence uint64
}

func (b *Release) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	return f
}

// release releases a lock, or one level of a reentrant lock. During a lock-delay, the former holder
// may still release the lock, which proves that the holder has stopped using it.
func (m *Machine) release(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	key := keyOf(c.Namespace, c.Name)
	fence := releasedFence(c.Body)
	h, ok := m.locks.Hold(key, fence)
	if !ok || h.Session != s.id {
		return m.notHeld(s, fence)
	}
	released := Reply{Index: m.index, Lock: &LockReply{State: StateReleased}}
	// The other levels of a revoked hold may not have noticed the loss yet.
	if h.Entries > 1 && (h.Live() || m.version >= version.V050) {
		released.Lock.Entries, _ = m.locks.ExitAny(key, h.Fence)
		return released
	}
	if h.Live() {
		m.endHold(s, key, &h, "released", c.Seq, 0)
		m.endAttempt(s, key, &h, holdEnd{outcome: OutcomeFailed, reason: "released", command: c.Body})
	} else {
		m.due.Delete(due{at: h.DelayedUntil, kind: dueDelay, a: h.Fence})
	}
	m.totals.releases++
	m.recordTransition(key, holdTransition(TransitionReleased, s.owner, &h, ""), nil)
	m.free(s.in, key, &h)
	return released
}

// releasedFence returns the fencing token of a Release or Fail.
func releasedFence(b Body) uint64 {
	if r, ok := b.(*Release); ok {
		return r.Fence
	}
	return b.(*Fail).Fence
}

// notHeld rejects a request from a session that does not hold the lock.
func (m *Machine) notHeld(s *session, fence uint64) Reply {
	r := m.fail(CodeNotHeld, "session %d does not hold this lock with fencing token %d", s.id, fence)
	r.Detail.Fence = fence
	return r
}

// Force is the command to force-release a lock. If Now is set, the lock is freed immediately and
// only fencing protects the resource. Otherwise the lock is delayed until the holder's session
// would have expired.
type Force struct {
	Fence  uint64
	Reason string
	Now    bool
}

func (b *Force) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.string(&b.Reason)
	f.bool(&b.Now)
	return f
}

// Size estimates the encoded size of the variable-length fields.
func (b *Force) Size() int { return len(b.Reason) }

// forceRelease revokes a lock at an operator's request.
func (m *Machine) forceRelease(c *Command, _ uint64) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	f := c.Body.(*Force)
	if bad := CheckText("reason", f.Reason, MaxReasonBytes); bad != "" {
		return m.fail(CodeBadRequest, "%s", bad)
	}
	if m.pastDeadline(c) {
		return m.deadlineExceeded()
	}
	key := keyOf(c.Namespace, c.Name)
	h, ok := m.locks.Hold(key, f.Fence)
	if !ok {
		r := m.fail(CodeNotHeld, "lock is not held with fencing token %d", f.Fence)
		r.Detail.Fence = f.Fence
		return r
	}
	now := f.Now
	reason := ReasonForced
	if f.Reason != "" {
		reason += ": " + f.Reason
	}
	if h.Live() || now {
		m.recordTransition(key, holdTransition(TransitionForced, m.owner(h.Session), &h, reason), nil)
	}
	if h.Live() {
		m.totals.forced++
		old, _ := m.sessions.Get(h.Session)
		s := m.edit(old)
		until := s.deadline
		if h.Delay > 0 {
			until = max(until, after(m.now, h.Delay))
		}
		// Until the holder receives this event, it may keep using the lock up to its last known
		// deadline.
		e := Event{
			Kind:       EventLost,
			Name:       keyName(key),
			Ticket:     h.Ticket,
			Generation: s.generation,
			Fence:      h.Fence,
			Reason:     reason,
		}
		if !f.Now {
			e.Until = s.deadline
		}
		m.endHold(s, key, &h, reason, 0, m.emit(s, e))
		m.endAttempt(s, key, &h, holdEnd{outcome: OutcomeLost, reason: reason})
		if !now {
			h = m.delay(key, &h, until)
		}
	} else if now {
		m.due.Delete(due{at: h.DelayedUntil, kind: dueDelay, a: h.Fence})
	}
	if !now {
		return Reply{Index: m.index, Lock: &LockReply{State: StateDelayed, Fence: h.Fence, Until: h.DelayedUntil}}
	}
	m.free(m.space(keyNamespace(key)), key, &h)
	return Reply{Index: m.index, Lock: &LockReply{State: StateReleased, Fence: h.Fence}}
}

// HandOver is the command to transfer the lock held with token Fence to the waiting session To,
// bypassing the queue order. If a waiter sends the command, the holder receives a hand-over request
// instead.
type HandOver struct {
	Fence, To uint64
}

func (b *HandOver) fields(f fields, _ byte) fields {
	f.uint(&b.Fence)
	f.uint(&b.To)
	return f
}

// handOverTo transfers a lock to a waiting session, bypassing the queue order. If a waiter sent the
// command, handOverTo only notifies the holder.
func (m *Machine) handOverTo(s *session, c *Command) Reply {
	if r, bad := m.badName(c); bad {
		return r
	}
	in := c.Body.(*HandOver)
	key, to := keyOf(c.Namespace, c.Name), in.To
	h, ok := m.locks.Hold(key, in.Fence)
	if !ok || !h.Live() {
		return m.notHeld(s, in.Fence)
	}
	if h.Session != s.id {
		return m.requestHandOver(s, key, &h, to)
	}
	if h.Entries > 1 && m.version >= version.V050 {
		return m.fail(CodeBadRequest,
			"cannot hand over a lock that was acquired reentrantly; release the other levels first")
	}
	released, grants, ok := m.locks.HandOver(key, h.Fence, to, m.now, m.grants[:0])
	if !ok {
		return m.fail(CodeNotFound,
			"cannot hand over to session %d: the lock must be held exclusively, "+
				"and that session must be waiting for exclusive access", to)
	}
	m.endHold(s, key, &released, "handed over", c.Seq, 0)
	m.endAttempt(s, key, &released, holdEnd{outcome: OutcomeFailed, reason: "handed over"})
	m.totals.releases++
	m.held = append(m.held, m.now-released.Since)
	s.in.holds--
	s.in.chargeHolds(key, &released, -1)
	m.recordTransition(key, holdTransition(TransitionHandedOver, s.owner, &released, ""), nil)
	fence := grants[0].Hold.Fence
	m.handOver(grants)
	return Reply{Index: m.index, Lock: &LockReply{State: StateHandedOver, Fence: fence}}
}

// requestHandOver notifies a holder that a waiter wants its lock.
func (m *Machine) requestHandOver(s *session, key string, h *locks.Hold, to uint64) Reply {
	if !m.locks.Waits(key, s.id) {
		return m.notHeld(s, h.Fence)
	}
	if to != 0 && to != s.id {
		return m.fail(CodeBadRequest, "a waiter can request a hand-over only to itself, not to session %d", to)
	}
	old, _ := m.sessions.Get(h.Session)
	holder := m.edit(old)
	m.emit(holder, Event{
		Kind:       EventHandOverRequested,
		Name:       keyName(key),
		Ticket:     h.Ticket,
		Generation: holder.generation,
		Fence:      h.Fence,
		Reason:     strings.TrimSpace(fmt.Sprintf("session %d asks for it: %s", s.id, s.owner)),
	})
	return Reply{Index: m.index, Lock: &LockReply{State: StateHandOverRequested, Fence: h.Fence}}
}

// free removes a hold from its lock and grants the lock to the next waiters. The hold must exist
// and must already be detached from its ticket.
func (m *Machine) free(sp *space, key string, h *locks.Hold) {
	m.held = append(m.held, m.now-h.Since)
	sp.holds--
	sp.chargeHolds(key, h, -1)
	if sp.sessions == 0 {
		m.dropIfEmpty(sp)
	}
	before := m.locks.Len()
	_, grants, _ := m.locks.Release(key, h.Fence, m.now, m.grants[:0])
	if m.locks.Len() < before {
		m.freed(key)
		return
	}
	m.handOver(grants)
}

// delay starts a lock-delay that lasts until the given time. The hold must already be detached from
// its ticket.
func (m *Machine) delay(key string, h *locks.Hold, until int64) locks.Hold {
	delayed, _ := m.locks.Delay(key, h.Fence, until)
	m.due.Set(due{at: until, kind: dueDelay, a: h.Fence, key: key})
	k := holdTransition(TransitionDelayed, m.owner(h.Session), h, "")
	k.Until = until
	m.recordTransition(key, k, nil)
	return delayed
}

// scheduleHoldEnd schedules the expiry of a hold that has a max-hold.
func (m *Machine) scheduleHoldEnd(key string, h *locks.Hold) {
	if h.Until != 0 {
		m.due.Set(due{at: h.Until, kind: dueHold, a: h.Fence, key: key})
	}
}

// handOver notifies the waiters that were just granted locks, and reclaims the scratch slice.
func (m *Machine) handOver(grants []locks.Grant) {
	for i := 0; i < len(grants); {
		w := grants[i].Waiter
		n := max(1, len(w.Keys))
		m.grantTo(grants[i : i+n])
		i += n
	}
	clear(grants)
	m.grants = grants[:0]
}

// grantTo converts a queued ticket into a granted one, with one hold per grant.
func (m *Machine) grantTo(grants []locks.Grant) {
	w := grants[0].Waiter
	t, _ := m.ticket(w.Session, w.Ticket)
	m.forgetWait(t)
	old, _ := m.sessions.Get(t.session)
	s := m.edit(old)
	s.removeWaits(len(grants))
	s.addHolds(len(grants))
	next := &ticket{
		session: t.session,
		seq:     t.seq,
		hash:    t.hash,
		state:   TicketGranted,
		key:     t.key,
		fence:   grants[0].Hold.Fence,
		until:   grants[0].Hold.Until,
		kind:    t.kind,
		mode:    t.mode,
		count:   t.count,
	}
	if t.lockSet != nil {
		next.lockSet = &lockSet{keys: t.lockSet.keys, fences: make([]uint64, len(grants))}
	}
	for i := range grants {
		g := &grants[i]
		if next.lockSet != nil {
			next.lockSet.fences[i] = g.Hold.Fence
		}
		s.fences.Add(g.Hold.Fence)
		m.totals.grants++
		s.in.chargeHolds(g.Key, g.Hold, 1)
		s.in.chargeWaiters(-waiterCharge(g.Key, w))
		m.waited = append(m.waited, m.now-w.Since)
		m.scheduleHoldEnd(g.Key, g.Hold)
		m.startAttempt(g.Key, g.Hold)
		m.addMember(g.Key, g.Hold)
		m.recordTransition(g.Key, holdTransition(TransitionGranted, s.owner, g.Hold, ""), w.Value)
		m.emit(s, Event{
			Kind:       EventGranted,
			Name:       keyName(g.Key),
			Ticket:     t.seq,
			Generation: s.generation,
			Fence:      g.Hold.Fence,
			Until:      g.Hold.Until,
		})
	}
	m.tickets.Set(next)
	if t.seq == TakeSeq && s.take != (digest{}) {
		m.takeGranted(s)
	}
}

// leave removes a queued ticket from its queues, barrier or latch. It grants nothing:
// grantUnblocked does that once all departing waiters are removed. The caller must end the ticket.
func (m *Machine) leave(s *session, t *ticket, reason string) bool {
	if t.isBarrierOrLatch() {
		table := m.partyTable(t.kind)
		before := table.Len()
		_, ok := table.Leave(t.key, t.arrival)
		s.in.countBarriersAndLatches(t.key, table.Len()-before)
		if ok {
			s.in.chargeWaiters(-partyCharge(t.key))
		}
		return ok
	}
	w, ok := m.locks.Leave(t.key, t.arrival)
	if !ok {
		return false
	}
	for i := range t.places() {
		key, _ := t.place(i)
		s.in.chargeWaiters(-waiterCharge(key, w))
		m.recordTransition(key, ticketTransition(TransitionLeft, s, t, reason), nil)
		m.touched = append(m.touched, key)
	}
	return true
}

// grantUnblocked grants locks to waiters that were unblocked when other tickets left the queue.
func (m *Machine) grantUnblocked() {
	for _, key := range m.touched {
		if _, ok := m.locks.Summary(key); !ok {
			m.freed(key)
			continue
		}
		m.handOver(m.locks.Settle(key, m.now, m.grants[:0]))
	}
	clear(m.touched)
	m.touched = m.touched[:0]
}

// leaveQueues removes the tickets of an ending session from their queues.
func (m *Machine) leaveQueues(s *session, ts []*ticket, reason string) {
	for _, t := range ts {
		if t.state != TicketQueued {
			continue
		}
		m.leave(s, t, reason)
		m.forgetWait(t)
		s.removeWaits(t.places())
	}
}

// releaseAll releases all locks of an ending session and returns how many were released. expired is
// the session's expiry time, or 0 if the session was closed. After expiry, each lock remains
// unavailable for its lock-delay. A lock-delay that has already started is not cut short, because
// it protects against the former holder.
func (m *Machine) releaseAll(s *session, ts []*ticket, expired int64) uint64 {
	n := uint64(0)
	for _, t := range ts {
		if !t.holds() {
			continue
		}
		for i := range t.places() {
			key, fence := t.place(i)
			h, _ := m.locks.Hold(key, fence)
			if h.Until != 0 {
				m.due.Delete(due{at: h.Until, kind: dueHold, a: fence})
			}
			s.holds--
			n++
			if expired == 0 {
				m.endAttempt(s, key, &h, holdEnd{outcome: OutcomeFailed, reason: "session closed"})
				m.recordTransition(key, holdTransition(TransitionReleased, s.owner, &h, "session closed"), nil)
				m.free(s.in, key, &h)
				continue
			}
			m.endAttempt(s, key, &h, holdEnd{outcome: OutcomeLost, reason: "session expired"})
			m.recordTransition(key, holdTransition(TransitionExpired, s.owner, &h, "session expired"), nil)
			m.afterDelay(s.in, key, &h, expired)
		}
	}
	return n
}

// afterDelay frees an expired hold or starts its lock-delay. The delay may already have elapsed if
// expiry was suspended, in which case the hold is freed immediately.
func (m *Machine) afterDelay(sp *space, key string, h *locks.Hold, ended int64) {
	if until := after(ended, h.Delay); h.Delay > 0 && until > m.endedUpTo {
		m.delay(key, h, until)
		return
	}
	m.free(sp, key, h)
}

// endDelay frees a hold whose lock-delay has elapsed.
func (m *Machine) endDelay(key string, fence uint64) {
	h, _ := m.locks.Hold(key, fence)
	m.recordTransition(key, holdTransition(TransitionReleased, m.owner(h.Session), &h, "its delay ended"), nil)
	m.free(m.space(keyNamespace(key)), key, &h)
}

const (
	// ReasonForced is the prefix of the event reason that a holder receives after a forced release.
	// Clients match it.
	ReasonForced = "forced"
	// reasonMaxHold is the event reason that a holder receives when its max-hold elapses.
	reasonMaxHold = "max_hold"
)

// endMaxHold ends a hold whose max-hold has elapsed, unless its session ended first.
func (m *Machine) endMaxHold(key string, fence uint64) {
	h, ok := m.locks.Hold(key, fence)
	if !ok || !h.Live() {
		return
	}
	old, _ := m.sessions.Get(h.Session)
	s := m.edit(old)
	m.totals.expiredHolds++
	eventSeq := m.emit(s, Event{
		Kind:       EventLost,
		Name:       keyName(key),
		Ticket:     h.Ticket,
		Generation: s.generation,
		Fence:      fence,
		Until:      h.Until,
		Reason:     reasonMaxHold,
	})
	m.endHold(s, key, &h, reasonMaxHold, 0, eventSeq)
	m.endAttempt(s, key, &h, holdEnd{outcome: OutcomeLost, reason: reasonMaxHold})
	m.recordTransition(key, holdTransition(TransitionExpired, s.owner, &h, reasonMaxHold), nil)
	m.afterDelay(s.in, key, &h, h.Until)
}
