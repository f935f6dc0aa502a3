package explorer

import (
	"slices"
	"time"
)

const (
	// roundTime is the delay of a message once the faults have ended.
	roundTime = 10 * time.Millisecond
	// healTimeout covers several elections at the longest backoff.
	healTimeout = time.Minute
	// settleTime exceeds every election timeout without backoff.
	settleTime = time.Second
)

// heal ends the faults, and requires the cluster to become healthy. It returns false if a safety
// rule forbids progress.
func (w *world) heal() bool {
	w.tracef("the faults end")
	w.volatile = false
	for _, h := range w.hosts {
		h.side = 0
		h.core.SetStandby(false, h.now)
		h.core.StretchTimeouts(1, h.now)
		w.output(h)
	}
	// Delayed messages and overdue timers can still depose a leader.
	w.runFor(settleTime)
	for deadline := w.now + healTimeout; !w.runUntil(3*settleTime, w.healthy); {
		if reason := w.requiredStall(); reason != "" {
			w.events[reason]++
			return false
		}
		if w.now >= deadline {
			failf("the cluster is not healthy %v after the last fault", healTimeout)
		}
	}
	w.expectWrite()
	w.expectReads()
	return true
}

// round completes all pending work, and fires the timers that are due.
func (w *world) round() {
	w.step++
	w.advance(roundTime)
	for range len(w.network) {
		connected := w.connected(&w.network[0])
		m := w.dequeue(0, connected)
		if connected {
			w.receive(w.host(m.To), m)
		}
	}
	for _, h := range w.hosts {
		for len(h.writes) > 0 && !h.diskStuck {
			w.persist(h)
		}
		w.fetch(h)
		w.apply(h)
		if h.now >= h.core.NextTick() {
			w.fireTimer(h)
		}
	}
}

func (w *world) runUntil(timeout time.Duration, done func() bool) bool {
	for deadline := w.now + timeout; !done(); w.round() {
		if w.now >= deadline {
			return false
		}
	}
	return true
}

func (w *world) runFor(d time.Duration) { w.runUntil(d, func() bool { return false }) }

// leader returns the latest leader if it is still in office, or nil.
func (w *world) leader() *host {
	for _, h := range w.hosts {
		if h.leads() && h.state.Term == w.lastLedTerm {
			return h
		}
	}
	return nil
}

// members returns the hosts that the committed configuration lists and that are not wiped.
func (w *world) members() (hosts []*host) {
	for _, m := range w.committed.last().conf.Members {
		if !w.wiped(m) {
			hosts = append(hosts, w.host(m.ID))
		}
	}
	return hosts
}

// healthy reports whether a leader holds a lease, and all members have applied its log and have no
// pending read, recovery or promotion.
func (w *world) healthy() bool {
	leader := w.leader()
	if leader == nil {
		return false
	}
	_, leased := leader.core.Lease(leader.now)
	return leased && !slices.ContainsFunc(w.members(), func(h *host) bool {
		m, _ := leader.conf().Member(h.id)
		follows := h.state.Leader == leader.id && h.applied == leader.state.Last
		return !follows || len(h.reads) > 0 || h.state.Recovering || m.Promote || m.Incarnation.IsZero()
	})
}

func (w *world) expectWrite() {
	leader := w.leader()
	index := leader.state.Last + 1
	w.propose(leader)
	if !w.runUntil(settleTime, func() bool { return leader.applied >= index && w.healthy() }) {
		failf("the members did not apply a proposal of n%d within %v", leader.id, settleTime)
	}
}

func (w *world) expectReads() {
	for _, h := range w.members() {
		before := h.servedReads
		w.read(h)
		if !w.runUntil(settleTime, func() bool { return h.servedReads > before }) {
			failf("ReadIndex on n%d returned no index within %v", h.id, settleTime)
		}
	}
}
