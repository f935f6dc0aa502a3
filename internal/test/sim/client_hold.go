package sim

import (
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	core "github.com/coordd/coordd/internal/session"
)

// hold is one entry of a lock that a process believes to hold, as long as its session lives, and until the end that it may have
// of its own.
type hold struct {
	core.Hold
	s      *clientSession
	ticket uint64
	mode   replicated.Mode
	job    *job // that it was taken for; nil: none
}

// holds are those of the session, by their fences.
func (s *clientSession) holds() (all []*hold) {
	for _, h := range s.core.Holds() {
		all = append(all, h.Owner.(*hold))
	}
	return all
}

// remaining is for how long the holder, if it looked at its clock now, would take the lock for its own.
func (h *hold) remaining() time.Duration {
	left := h.s.remainingAt(h.s.c.w.now)
	if own, bounded := core.OwnTime(h.Term, h.s.c.instant()); bounded {
		left = min(left, own)
	}
	return left
}

func (h *hold) isAssumedHeld() bool { return h.remaining() > 0 }

// addHold begins to believe in a hold that a ticket got, as told in the answer of a log index, or by an event: 0.
func (s *clientSession) addHold(g core.Grant, t *ticket, index uint64) {
	if !s.alive() {
		return
	}
	h := &hold{Hold: core.Hold{Grant: g}, s: s, ticket: t.Seq, mode: replicated.Exclusive, job: t.job}
	if a := replicated.As[*replicated.Acquire](t.cmd.Body); a != nil {
		h.mode = a.Mode
	}
	s.hold(h, index, slices.Contains(t.Holding(), g.Fence))
}

// hold takes a hold into the session's; again says that an entry of it was there before.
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

// use uses what the lock guards, for a while, and gives it back.
func (h *hold) use() {
	if h.job != nil {
		h.beginJob()
		return
	}
	s, c := h.s, h.s.c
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

// held reports whether the process still takes the lock for its own.
func (h *hold) held() bool {
	if h.Ended != nil || !h.s.alive() {
		return false
	}
	if left, bounded := core.OwnTime(h.Term, h.s.c.instant()); !bounded || left > 0 {
		return true
	}
	h.s.c.w.operated("hold lost by its own end")
	h.s.core.Drop(h.Fence, core.ErrLost)
	return false
}

// unlock gives the lock back, or one entry of it; the holder ceases to believe in it before anybody is told.
func (h *hold) unlock() {
	switch c := h.s.c; {
	case !h.held():
	case c.w.jobs && !c.w.rolling && c.rnd.chance(3): // in a rolling upgrade it could keep the lock for good
		h.done("done without a look", jobKeys[c.rnd.intn(len(jobKeys))])
	default:
		h.s.core.Leave(&h.Hold)
		h.s.release(h.Name, h.Fence)
	}
}

// handOverRequested takes the news that a waiter asks for the lock.
func (h *hold) handOverRequested() {
	c := h.s.c
	c.w.operated("told that a waiter asks")
	if c.rnd.chance(2) {
		c.later(c.rnd.between(0, 100*time.Millisecond), func() { h.handOver() })
	}
}

// release gives a hold back by its fence.
func (s *clientSession) release(lock string, fence uint64) {
	w := s.c.w
	cmd := replicated.Command{Kind: replicated.KindLockRelease, Namespace: namespace, Name: lock, Body: &replicated.Release{Fence: fence}}
	s.execute("release", cmd, func(r *replicated.Reply) {
		if r.Code != replicated.OK && r.Code != replicated.CodeNotHeld {
			w.fail("client %d: the release of fence %d is answered %s", s.c.number, fence, r.Code)
		}
	})
	if w.faulty && s.c.rnd.chance(20) && !s.mayHoldUnder(fence) { // as a new command: it finds nothing
		s.execute("release again", cmd, func(r *replicated.Reply) {
			if r.Code == replicated.CodeNotHeld {
				w.operated("released twice")
			}
		})
	}
}

// mayHoldUnder reports whether the process has an entry of a hold, or has asked for one: one release too many would take it away.
func (s *clientSession) mayHoldUnder(fence uint64) bool {
	return slices.ContainsFunc(s.holds(), func(h *hold) bool { return h.Fence == fence }) ||
		slices.ContainsFunc(s.tickets(), func(t *ticket) bool {
			return t.Reentrant && slices.Contains(t.cmd.Body.(*replicated.Acquire).Holding, fence)
		})
}

// proclaim says something as the leader of an election.
func (h *hold) proclaim() {
	if !h.held() {
		return
	}
	c := h.s.c
	c.proclaimed++
	h.s.execute("proclaim", replicated.Command{Kind: replicated.KindElectionProclaim, Namespace: namespace, Name: h.Name,
		Body: &replicated.Proclaim{Fence: h.Fence, Value: c.value()}}, func(r *replicated.Reply) {
		if r.Code != replicated.OK && r.Code != replicated.CodeNotHeld {
			c.w.fail("client %d: what it proclaims is answered %s", c.number, r.Code)
		}
	})
}

// handOver gives the lock to one who waits for it, out of turn; the holder ceases to believe in it before anybody is told. It
// is false if nobody is known to wait.
func (h *hold) handOver() bool {
	if !h.held() || h.Reentrant || h.mode != replicated.Exclusive {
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

// handOver has a hold go to another session, and gives it back if that one does not wait any more.
func (s *clientSession) handOver(lock string, fence, to uint64) {
	w := s.c.w
	s.execute("hand over", replicated.Command{Kind: replicated.KindLockHandOver, Namespace: namespace, Name: lock,
		Body: &replicated.HandOver{Fence: fence, To: to}}, func(r *replicated.Reply) {
		switch r.Code {
		case replicated.OK, replicated.CodeNotHeld:
		case replicated.CodeNotFound:
			w.operated("hand-over to one who left")
			s.release(lock, fence)
		default:
			w.fail("client %d: a hand-over is answered %s", s.c.number, r.Code)
		}
	})
}
