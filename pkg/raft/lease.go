package raft

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/quorum"
)

// Lease returns the time until which no other leader can be elected, based on the voters' promises
// and the drift bound (dissertation, section 6.4.1; rule 18). Each promise is divided by the drift
// bound and counted from the send time of the heartbeat round that it acknowledges. The lease is
// valid while a quorum of promises is.
//
// A process cannot detect that the whole machine was paused along with all its clocks, for example
// by a hypervisor. An expired lease then appears valid. Use [Core.ReadIndex] for reads that must be
// correct even in that case.
//
// ok is false if this member is not the leader, has not yet committed an entry in its term, or has
// started a leader transfer that can still succeed. The lease ends as soon as the role changes: a
// caller that caches until must discard it when Output.State shows a different role or term.
func (c *Core) Lease(now time.Duration) (until time.Duration, ok bool) {
	now = max(now, c.now)
	if !c.ready() || c.lead.noLease {
		return 0, false
	}
	ends := c.lead.scratchTimes[:0]
	if c.current().conf.isVoter(c.id) {
		// A leader votes for another member only after stepping down.
		ends = append(ends, now+time.Duration(float64(c.cfg.ElectionTimeoutMin)/c.cfg.DriftBound))
	}
	for _, p := range c.peers {
		if p.voter {
			ends = append(ends, p.pr.PromisedUntil)
		}
	}
	c.lead.scratchTimes = ends
	until = quorum.Reached(ends)
	return until, until > now
}

// Slept reports that the monotonic clock was paused, as happens during a system suspend. It
// invalidates the promises from all earlier heartbeat rounds.
func (c *Core) Slept() {
	if c.role != Leader {
		return
	}
	c.lead.rounds.sentAt = nil
	for _, p := range c.peers {
		p.pr.PromisedUntil = 0
	}
}
