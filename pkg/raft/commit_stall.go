package raft

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/tracker"
)

// Heartbeats are small and bypass the log, so they can succeed while no entry reaches a quorum, as
// behind a link that drops large packets. The leader therefore also watches its commits (rule 24).

const (
	// stallElections is the stall timeout in maximum election timeouts.
	stallElections = 4
	// maxStallTimeout limits the stall timeout, so that a lease outlasts the stall and the election.
	maxStallTimeout = 2 * time.Second
	// stallBackoffWindow is how long a step-down lengthens this member's next stall timeout.
	stallBackoffWindow = time.Minute
)

// stalls records this member's recent step-downs because of stalled commits.
type stalls struct {
	count uint64
	last  time.Duration
}

// recent returns the number of step-downs that still count.
func (s *stalls) recent(now time.Duration) uint64 {
	if now-s.last > stallBackoffWindow {
		return 0
	}
	return s.count
}

// stallTimeout returns how long a leader waits for a commit. The timeout doubles with each recent
// step-down, because the other members have then done no better.
func (c *Core) stallTimeout() time.Duration {
	timeout := min(stallElections*c.cfg.ElectionTimeoutMax, max(maxStallTimeout, c.cfg.ElectionTimeoutMax))
	return c.election.stretched(timeout) << min(c.stalls.recent(c.now), maxDoublings)
}

// stallsAt returns the time from which the leader's commits count as stalled, or false if no entry
// is waiting.
func (c *Core) stallsAt() (time.Duration, bool) {
	return c.lead.progressAt + c.stallTimeout(), c.log.commit < c.log.last
}

// shouldYield reports whether commits have stalled, and another leader could do better. That is not
// the case while a quorum is catching up, or if every quorum of the other voters waits for a disk.
func (c *Core) shouldYield() bool {
	if at, waiting := c.stallsAt(); !waiting || c.now < at {
		return false
	}
	since := c.now - c.stallTimeout()
	awaited := max(c.log.commit+1, c.lead.termStart)
	var voters, reached, alternatives int
	if c.current().conf.isVoter(c.id) {
		voters++
		reached++ // package node handles a stall of the leader's own disk (rule 13)
	}
	for _, p := range c.peers {
		if !p.voter {
			continue
		}
		voters++
		if p.pr.Match >= awaited || p.advancedAt > since || p.pr.State == tracker.Snapshot {
			reached++
		}
		if p.pr.Match >= awaited || p.writingAt <= since {
			alternatives++
		}
	}
	return reached <= voters/2 && alternatives > voters/2
}

// yield ends this member's leadership and lets the others campaign first. Otherwise this member
// would probably win again, because it has the longest log.
func (c *Core) yield() {
	c.stalls = stalls{count: c.stalls.recent(c.now) + 1, last: c.now}
	c.Stats.CommitStalls++
	if p := c.transferTarget(0); p != nil {
		c.send = append(c.send, Message{Type: MsgTimeoutNow, From: c.id, To: p.id, Term: c.hard.Term})
	}
	c.becomeFollower(c.hard.Term, 0)
	c.election.abstainUntil = c.now + 2*c.cfg.ElectionTimeoutMax
}
