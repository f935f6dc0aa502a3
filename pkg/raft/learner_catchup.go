package raft

import "time"

// catchup follows a learner that is to become a voter (dissertation, section 4.2.1). The leader replicates to it in
// rounds: a round is over when the learner has what the log held at the round's beginning. Once a round took no
// longer than an election timeout, the learner is near enough to the end of the log not to hold up commits.
type catchup struct {
	round  int // from 1 on; 0: this peer is not being warmed up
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

// beginCatchup starts the first round for a learner that is to be promoted.
func (c *Core) beginCatchup(p *peer) {
	p.catchup = catchup{}
	if p.member.Promote && !p.leaving {
		p.catchup = catchup{round: 1, target: c.log.last, since: c.now}
	}
}

// advanceCatchup looks at an acknowledgement of a learner. A round does not end before the configuration in effect: the one that
// records the learner's directory has to be in its log, or it could not vote as soon as it has to.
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
		w.round, w.target, w.since = w.round+1, c.log.last, c.now
		c.advanceCatchup(p) // it may have all of it already, and then nothing more would come
		return
	}
	c.lead.autoChangeDue = true
}

// proposeAutoChange makes the configuration changes that a leader makes by itself, one at a time: it records incarnations, ends
// warm-ups, and raises the version.
func (c *Core) proposeAutoChange() {
	if (!c.lead.autoChangeDue && !c.lead.unrecorded) || c.configs.pending(c.log.commit) || c.lead.transfer.to != 0 {
		return
	}
	before := c.current().conf
	if c.lead.unrecorded {
		c.lead.unrecorded = false
		// Until an incarnation is recorded its member's acknowledgements do not count, so this one change does not
		// wait for an entry of this term: the voters stay the same.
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
		c.lead.autoChangeDue = true // there may be more
		c.appendOwn(EntryConfig, next.Encode())
	}
}

// nextAutoChange is the configuration that a leader with nothing under way goes on to by itself, if any.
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
