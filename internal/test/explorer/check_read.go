package explorer

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// clockRounding covers the rounding errors of the clock rates over a whole run.
const clockRounding = 10 * time.Microsecond

// promise is a member's promise to the leader of a term not to take part in an election.
type promise struct {
	term  uint64
	until time.Duration // on the member's clock
}

// recordPromise records the promise that a message makes or releases.
func (w *world) recordPromise(h *host, m *raft.Message, created instant) {
	if m.Type == raft.MsgTimeoutNow {
		w.lastReleasedTerm = max(w.lastReleasedTerm, m.Term)
	}
	if m.Promise == 0 {
		return
	}
	if until := created.local + m.Promise; until >= h.disk.promise.until {
		h.disk.promise = promise{term: m.Term, until: until}
	}
	t := w.term(m.Term)
	t.promisedUntil[h.id] = max(t.promisedUntil[h.id], created.global+h.trueDuration(m.Promise))
}

func (h *host) trueDuration(local time.Duration) time.Duration {
	return time.Duration(float64(local) / h.clockRate)
}

// bound reports whether a leader may still rely on a promise of the host.
func (w *world) bound(h *host) bool {
	return h.now < h.disk.promise.until && h.disk.promise.term > w.lastReleasedTerm
}

// checkLease requires that no schedule can elect another leader before a lease ends (rule 18).
func (w *world) checkLease(h *host) {
	if !w.boundedDrift || !h.leads() {
		return
	}
	until, valid := h.core.Lease(h.now)
	if !valid {
		return
	}
	w.events["lease"]++
	end := w.now + h.trueDuration(until-h.now) - clockRounding
	t := w.term(h.state.Term)
	promised := func(m raft.Member) bool { return m.ID == h.id || t.promisedUntil[m.ID] >= end }
	switch {
	case w.lastLedTerm > h.state.Term:
		failf("n%d holds a lease in term %d, but term %d has a leader", h.id, h.state.Term, w.lastLedTerm)
	case h.state.Commit < w.committed.last().Index:
		failf("n%d holds a lease with commit index %d, want %d", h.id, h.state.Commit, w.committed.last().Index)
	case w.lastReleasedTerm == h.state.Term:
		failf("n%d holds a lease in term %d, in which it requested a campaign", h.id, h.state.Term)
	case !hasQuorum(h.conf(), promised):
		failf("n%d holds a lease for %v, which outlasts the promises of every quorum", h.id, until-h.now)
	}
}

// checkReads requires one result per read, which covers all commits before the read started.
func (w *world) checkReads(h *host, results []raft.ReadState) {
	for _, r := range results {
		oldest, pending := h.reads[r.ID]
		if !pending {
			failf("n%d returned a result for read %d, which is not pending", h.id, r.ID)
		}
		delete(h.reads, r.ID)
		if r.Err != nil {
			continue
		}
		if newest := w.committed.last().Index; r.Index < oldest || r.Index > newest {
			failf("ReadIndex on n%d returned index %d, want %d to %d", h.id, r.Index, oldest, newest)
		}
		h.servedReads++
		w.count(h, "read")
	}
}
