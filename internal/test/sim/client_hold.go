package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/protocol/session"
)

// hold is one entry of a lock that a client assumes it holds, until the session ends or the hold's
// own deadline passes.
type hold struct {
	core.Hold
	s      *clientSession
	ticket uint64
	mode   replicated.Mode
	job    *job     // job that the lock was acquired for, or nil
	call   *jobCall // scheduled job that the lock was acquired for, or nil
}

// holds returns the session's holds, ordered by fencing token.
func (s *clientSession) holds() (all []*hold) {
	for _, h := range s.core.Holds() {
		all = append(all, h.Owner.(*hold))
	}
	return all
}

// remaining returns how much longer the holder would consider the lock held, by its own clock.
func (h *hold) remaining() time.Duration {
	left := h.s.remainingAt(h.s.c.w.now)
	if own, bounded := core.MaxHoldLeft(h.Term, h.s.c.instant()); bounded {
		left = min(left, own)
	}
	return left
}

func (h *hold) isAssumedHeld() bool { return h.remaining() > 0 }

// addHold records a hold granted to a ticket. index is the log index of the response, or 0 if the
// grant arrived as an event.
func (s *clientSession) addHold(g core.Grant, t *ticket, index uint64) {
	if !s.alive() {
		return
	}
	h := &hold{Hold: core.Hold{Grant: g}, s: s, ticket: t.Seq, mode: replicated.Exclusive, job: t.job, call: t.call}
	if a := replicated.As[*replicated.Acquire](t.cmd.Body); a != nil {
		h.mode = a.Mode
	}
	s.hold(h, index, slices.Contains(t.Holding(), g.Fence))
}

// hold adds h to the session. again is true if the session already has an entry of this hold.
func (s *clientSession) hold(h *hold, index uint64, again bool) {
	h.Owner = h
	s.core.AddHold(&h.Hold, index, &s.lease, s.c.instant())
	switch {
	case again:
		s.c.later(s.c.rnd.between(time.Millisecond, s.ttl), h.unlock)
	case h.held():
		s.c.w.seen.believed(h)
		h.use()
	}
}

// use accesses the protected resource for a while and then releases the lock.
func (h *hold) use() {
	if h.call != nil {
		h.confirmRun()
		return
	}
	if h.job != nil {
		h.beginJob()
		return
	}
	s, c := h.s, h.s.c
	if c.holder != nil {
		c.holder.hold = h
		return
	}
	h.write()
	most := 2 * s.ttl
	if c.rnd.chance(2) {
		most = 200 * time.Millisecond
	}
	use := c.rnd.between(time.Millisecond, most)
	for range c.rnd.intn(3) {
		c.later(c.rnd.between(0, use), h.write)
	}
	if isElection(h.Name) {
		c.later(c.rnd.between(0, use), h.proclaim)
	}
	c.later(use, func() {
		h.write()
		if isElection(h.Name) && c.rnd.chance(3) && h.handOver() {
			return
		}
		h.unlock()
	})
}

// held reports whether the client still considers the lock held.
func (h *hold) held() bool {
	if h.Ended != nil || !h.s.alive() {
		return false
	}
	if left, bounded := core.MaxHoldLeft(h.Term, h.s.c.instant()); !bounded || left > 0 {
		return true
	}
	h.s.c.w.operated("hold expired locally at max-hold")
	h.s.core.Drop(h.Fence, core.ErrLost)
	return false
}

// unlock releases the lock, or one entry of it. The holder drops the hold locally before it sends
// the request.
func (h *hold) unlock() {
	switch c := h.s.c; {
	case !h.held():
	case c.w.jobs && !c.w.rolling && c.rnd.chance(3):
		// During a rolling upgrade the lock could stay held forever.
		h.done("job completion without a status check", jobKeys[c.rnd.intn(len(jobKeys))])
	default:
		h.s.core.Leave(&h.Hold)
		h.s.release(h.Name, h.Fence)
	}
}

// handOverRequested handles the event that a waiter has requested a handover.
func (h *hold) handOverRequested() {
	c := h.s.c
	c.w.operated("holder notified of a handover request")
	if c.rnd.chance(2) {
		c.later(c.rnd.between(0, 100*time.Millisecond), func() { h.handOver() })
	}
}

// release releases a hold by its fencing token.
func (s *clientSession) release(lock string, fence uint64) {
	w := s.c.w
	cmd := replicated.Command{Kind: replicated.KindLockRelease, Namespace: namespace, Name: lock, Body: &replicated.Release{Fence: fence}}
	s.execute("release", cmd, func(r *replicated.Reply) {
		if r.Code != replicated.OK && r.Code != replicated.CodeNotHeld {
			w.fail("client %d: release of fence %d returned %s", s.c.number, fence, r.Code)
		}
	})
	// As a new command, which finds no hold.
	if w.faulty && s.c.rnd.chance(20) && !s.mayHoldUnder(fence) {
		s.execute("duplicate release", cmd, func(r *replicated.Reply) {
			if r.Code == replicated.CodeNotHeld {
				w.operated("released twice")
			}
		})
	}
}

// mayHoldUnder reports whether the client has, or has requested, an entry of the hold. An extra
// release would remove that entry.
func (s *clientSession) mayHoldUnder(fence uint64) bool {
	return slices.ContainsFunc(s.holds(), func(h *hold) bool { return h.Fence == fence }) || s.isReentering(fence)
}

// isReentering reports whether a request for another entry of the hold is in flight.
func (s *clientSession) isReentering(fence uint64) bool {
	return slices.ContainsFunc(s.tickets(), func(t *ticket) bool {
		return t.Reentrant && slices.Contains(t.cmd.Body.(*replicated.Acquire).Holding, fence)
	})
}

// proclaim publishes a new value as the leader of an election.
func (h *hold) proclaim() {
	if !h.held() {
		return
	}
	c := h.s.c
	c.proclaimed++
	h.s.execute("proclaim", replicated.Command{Kind: replicated.KindElectionProclaim, Namespace: namespace, Name: h.Name,
		Body: &replicated.Proclaim{Fence: h.Fence, Value: c.value()}}, func(r *replicated.Reply) {
		if r.Code != replicated.OK && r.Code != replicated.CodeNotHeld && r.Code != replicated.CodeQuota {
			c.w.fail("client %d: proclaim returned %s", c.number, r.Code)
		}
	})
}

// handOver transfers the lock to a waiter, bypassing the queue order. The holder drops the hold
// locally before it sends the request. handOver returns false if no waiter is known.
func (h *hold) handOver() bool {
	// The clients hand over only elections, which are not reentrant.
	if !h.held() || h.Reentrant || h.s.isReentering(h.Fence) || h.mode != replicated.Exclusive {
		return false
	}
	to := h.s.c.w.seen.oneWaiting(&h.s.c.rnd, h.Name, h.s.id)
	if to == 0 {
		return false
	}
	h.s.core.Leave(&h.Hold)
	h.s.handOver(h.Name, h.Fence, to)
	return true
}

// handOver transfers a hold to another session, or releases it if that session is no longer
// waiting.
func (s *clientSession) handOver(lock string, fence, to uint64) {
	w := s.c.w
	s.execute("hand over", replicated.Command{Kind: replicated.KindLockHandOver, Namespace: namespace, Name: lock,
		Body: &replicated.HandOver{Fence: fence, To: to}}, func(r *replicated.Reply) {
		switch r.Code {
		case replicated.OK, replicated.CodeNotHeld:
		case replicated.CodeNotFound:
			w.operated("handover to a departed waiter")
			s.release(lock, fence)
		default:
			w.fail("client %d: handover returned %s", s.c.number, r.Code)
		}
	})
}
