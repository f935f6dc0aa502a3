package raft

import "time"

// catchup tracks a learner that is marked for promotion (dissertation, section 4.2.1). The leader
// replicates to the learner in rounds. A round ends when the learner has all entries that the log
// contained at the start of the round. If a round takes at most one election timeout, the learner
// is considered caught up and can be promoted without delaying commits.
type catchup struct {
	round  int // starts at 1; 0 if the peer is not catching up
	target uint64
	since  time.Duration
	result catchupResult
}

// catchupResult is the outcome of a learner's catch-up.
type catchupResult uint8

const (
	catchingUp catchupResult = iota
	caughtUp
	catchupFailed
)

// beginCatchup starts the first round for a learner that is marked for promotion.
func (c *Core) beginCatchup(p *peer) {
	p.catchup = catchup{}
	if p.member.Promote && !p.leaving {
		p.catchup = catchup{round: 1, target: c.log.last, since: c.now}
	}
}

// advanceCatchup updates the catch-up state after an acknowledgement from a learner. A round does
// not end until the learner has the current configuration entry: without the entry that records its
// incarnation, the learner could not vote right after its promotion.
func (c *Core) advanceCatchup(p *peer) {
	w := &p.catchup
	if w.round == 0 || w.result != catchingUp || p.pr.Match < max(w.target, c.current().index) || c.role != Leader {
		return
	}
	switch {
	case c.now-w.since <= c.cfg.ElectionTimeoutMin:
		w.result = caughtUp
	case w.round >= c.cfg.WarmupRounds:
		w.result = catchupFailed
	default:
		w.round++
		w.target = c.log.last
		w.since = c.now
		c.advanceCatchup(p) // check now, because an up-to-date learner may not respond again
		return
	}
	c.lead.autoChangeDue = true
}

// proposeAutoChange proposes the leader's automatic configuration changes, one at a time: recording
// incarnations, finishing catch-ups and raising the command version.
func (c *Core) proposeAutoChange() {
	if (!c.lead.autoChangeDue && !c.lead.unrecorded) || c.configs.pending(c.log.commit) || c.lead.transfer.to != 0 {
		return
	}
	before := c.current().conf
	if c.lead.unrecorded {
		c.lead.unrecorded = false
		// A member's acknowledgements do not count until its incarnation is recorded, so this
		// change cannot wait for an entry from this term to commit. That is safe because the set of
		// voters does not change.
		next := c.withSeenIncarnations(before)
		for i := range next.Members {
			if next.Members[i].Incarnation != before.Members[i].Incarnation {
				c.appendOwn(EntryConfig, next.Encode())
				return
			}
		}
	}
	if !c.ready() {
		return
	}
	c.lead.autoChangeDue = false
	if next, ok := c.nextAutoChange(before); ok {
		c.lead.autoChangeDue = true // further changes may be needed
		c.appendOwn(EntryConfig, next.Encode())
	}
}

// nextAutoChange returns the next automatic configuration change, if any. No other change may be
// pending.
func (c *Core) nextAutoChange(before Configuration) (Configuration, bool) {
	for i := range before.Members {
		p := c.peer(before.Members[i].ID)
		if p == nil || p.catchup.result == catchingUp || !before.Members[i].Promote {
			continue
		}
		next := before.Clone()
		m := &next.Members[i]
		m.Promote = false
		m.Learner = p.catchup.result == catchupFailed
		p.catchup = catchup{}
		return next, true
	}
	version := ^uint32(0)
	for i := range before.Members {
		// A learner whose node has never started must not delay an upgrade.
		if m := &before.Members[i]; !m.Learner || m.Version != 0 || !m.Incarnation.IsZero() {
			version = min(version, m.Version)
		}
	}
	if len(before.Members) > 0 && version > before.Version {
		next := before.Clone()
		next.Version = version
		return next, true
	}
	return before, false
}
