package node

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node/failure"
)

// FailureDetectorFactory creates the failure detector for a member. heartbeat is the interval at
// which the leader expects responses from that member.
type FailureDetectorFactory func(member raft.MemberID, heartbeat time.Duration) failure.Detector

// PhiDetector returns a factory for φ accrual failure detectors. A threshold of 0 selects
// failure.DefaultThreshold.
func PhiDetector(threshold float64) FailureDetectorFactory {
	return func(_ raft.MemberID, heartbeat time.Duration) failure.Detector {
		return failure.NewPhi(failure.PhiConfig{Threshold: threshold, Expected: heartbeat})
	}
}

const (
	// graceHeartbeats is the number of heartbeats during which failure detection is suspended after
	// this member becomes leader or its loop stalls. It equals the size of a detector's sample
	// window.
	graceHeartbeats = failure.DefaultSamples
	// minVoters is the minimum number of voters that must remain after an automatic removal.
	minVoters = 3
)

// failureMonitor makes the leader remove failed members, one at a time. A failure detector can
// report false positives, so a removal must leave at least three voters and a majority of the
// operator's intended voter count. A majority of the remaining voters must also be responsive. A
// member that has never responded to this leader is not removed.
type failureMonitor struct {
	term       uint64 // term that the detectors belong to
	detectors  map[raft.MemberID]failure.Detector
	checkedAt  time.Duration // time of the last turn
	graceUntil time.Duration // no member is removed before this time
	nextAt     time.Duration
	removing   *change // removal in progress, or nil
	removed    raft.MemberID
}

// recordHeartbeat passes a heartbeat response to the sender's detector, if the sender has the
// recorded incarnation.
func (l *loop) recordHeartbeat(m *raft.Message, now time.Duration) {
	if l.n.cfg.FailureDetector == nil || l.soft.Role != raft.Leader || m.Term != l.soft.Term || m.Reject {
		return
	}
	w := &l.failureMonitor
	w.reset(l, now)
	member, ok := l.config.Member(m.From)
	if !ok || member.Incarnation != m.Incarnation {
		return
	}
	d := w.detectors[m.From]
	if d == nil {
		d = l.n.cfg.FailureDetector(m.From, l.n.heartbeatPeriod())
		w.detectors[m.From] = d
	}
	d.Heard(now)
}

// reset discards the detectors and starts a grace period if the term has changed.
func (w *failureMonitor) reset(l *loop, now time.Duration) {
	if w.term != l.soft.Term {
		w.term = l.soft.Term
		w.detectors = make(map[raft.MemberID]failure.Detector)
		w.graceUntil = now + graceHeartbeats*l.n.heartbeatPeriod()
	}
}

// watchMembers checks for failed members once per heartbeat period.
func (l *loop) watchMembers(now time.Duration) {
	if l.n.cfg.FailureDetector == nil {
		return
	}
	w, period := &l.failureMonitor, l.n.heartbeatPeriod()
	// A leader's loop runs at least once per heartbeat. If it is a whole heartbeat late, this
	// process has stalled and may have missed responses from healthy members.
	if now-w.checkedAt > 2*period {
		w.graceUntil = max(w.graceUntil, now+graceHeartbeats*period)
	}
	w.checkedAt = now
	if w.removing != nil {
		select {
		case r := <-w.removing.result:
			l.logRemoval(r.err)
		default:
			return
		}
	}
	if l.soft.Role != raft.Leader || !l.soft.Ready || l.activeIndex != l.configIndex || now < w.nextAt {
		return
	}
	w.nextAt = now + period
	w.reset(l, now)
	if now < w.graceUntil {
		return
	}
	if id, ok := l.suspect(now); ok {
		w.removed = id
		w.removing = &change{edit: removingFailed(id), result: make(chan changeResult, 1)}
		l.n.cfg.Logger.Warn("removing failed member", "member", id, "phi", w.detectors[id].Level(now))
		l.change(w.removing, now)
	}
}

func (l *loop) logRemoval(err error) {
	w := &l.failureMonitor
	w.removing = nil
	if err != nil {
		l.n.cfg.Logger.Warn("could not remove failed member", "member", w.removed, "error", err)
		return
	}
	delete(w.detectors, w.removed)
	l.n.cfg.Observer.MemberRemoved(w.removed)
}

// suspect returns the failed member with the highest suspicion level that can be removed safely.
func (l *loop) suspect(now time.Duration) (worst raft.MemberID, found bool) {
	level := 0.0
	for i := range l.config.Members {
		m := &l.config.Members[i]
		d := l.failureMonitor.detectors[m.ID]
		failed := m.ID != l.n.cfg.ID && d != nil && d.Failed(now)
		if !failed || d.Level(now) < level || !canRemove(&l.config, m.ID) {
			continue
		}
		if l.othersHaveQuorum(m.ID, now) {
			worst = m.ID
			level = d.Level(now)
			found = true
		}
	}
	return worst, found
}

// canRemove reports whether enough voters would remain after removing the member.
func canRemove(c *raft.Configuration, id raft.MemberID) bool {
	voters, set := 0, int(c.SetVoters)
	isVoter := false
	for i := range c.Members {
		if m := &c.Members[i]; !m.Learner {
			voters++
			isVoter = isVoter || m.ID == id
		}
	}
	if set == 0 {
		set = voters // the membership has not changed since bootstrap
	}
	return !isVoter || (voters-1 >= minVoters && voters-1 >= set/2+1)
}

// othersHaveQuorum reports whether a majority of the voters, excluding the given one, responded
// within an election timeout.
func (l *loop) othersHaveQuorum(excluded raft.MemberID, now time.Duration) bool {
	voters, responsive := 0, 0
	contact := make(map[raft.MemberID]time.Duration)
	for _, p := range l.core.Status().Peers {
		contact[p.ID] = p.LastContact
	}
	for i := range l.config.Members {
		m := &l.config.Members[i]
		if m.Learner || m.ID == excluded {
			continue
		}
		voters++
		if at := contact[m.ID]; m.ID == l.n.cfg.ID || (at > 0 && now-at <= l.n.cfg.ElectionTimeoutMax) {
			responsive++
		}
	}
	return responsive >= voters/2+1
}

// removingFailed returns the edit for an automatic removal, which preserves SetVoters.
func removingFailed(id raft.MemberID) edit {
	return func(c raft.Configuration) (raft.Configuration, error) {
		if !canRemove(&c, id) {
			return c, raft.ErrLastVoter
		}
		next, err := c.Without(id)
		next.SetVoters = c.SetVoters
		if c.SetVoters == 0 {
			next.SetVoters = uint32(len(c.Voters()))
		}
		return next, err
	}
}

// phi returns the suspicion level of a member.
func (l *loop) phi(id raft.MemberID, now time.Duration) float64 {
	if d := l.failureMonitor.detectors[id]; d != nil && l.soft.Role == raft.Leader &&
		l.failureMonitor.term == l.soft.Term {
		return d.Level(now)
	}
	return 0
}
