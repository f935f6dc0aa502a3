package raft

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/quorum"
)

// leaveLimit is how long a leader keeps trying to notify a member of its removal (rule 7).
const leaveLimit = 10 * time.Second

// leadership holds the leader-only state. It is reset in each term.
type leadership struct {
	termStart        uint64 // index of this term's no-op entry
	uncommittedBytes int
	sessions         uint64 // last session number assigned to a peer
	unrecorded       bool   // true if a peer's incarnation is not yet recorded in the configuration
	autoChangeDue    bool   // true if proposeAutoChange may have a change to propose

	progressAt     time.Duration // last commit, or the first append after the log was all committed
	tickedAt       time.Duration
	heartbeatAt    time.Duration
	rounds         rounds
	transfer       transfer
	noLease        bool // a leader transfer in this term can still succeed
	timeoutNowSent bool // in this term
	scratch        []uint64
	scratchTimes   []time.Duration
}

// becomeLeader makes this member the leader and appends a no-op entry, because earlier entries can
// be committed only through an entry from the current term (dissertation, section 3.6.2). The first
// leader of a new cluster appends the initial configuration before the no-op.
func (c *Core) becomeLeader() {
	c.role = Leader
	c.setLeader(c.id)
	scratch, instants := c.lead.scratch, c.lead.scratchTimes
	c.lead = leadership{progressAt: c.now, tickedAt: c.now, scratch: scratch, scratchTimes: instants}
	c.election.ledTerm = c.hard.Term
	c.clock.anchorTerm(c.now)
	for _, p := range c.peers {
		p.pr.Reset(c.log.last, c.newSession(), c.now)
		p.sendEmptyAppend = false
		p.request = readRequest{}
		p.notifyCommit = false
		if p.recorded.IsZero() && !p.seenIncarnation.IsZero() {
			c.lead.unrecorded = true
		}
	}
	if me, ok := c.current().conf.Member(c.id); ok && me.Incarnation.IsZero() && !c.cfg.Incarnation.IsZero() {
		c.lead.unrecorded = true
	}
	c.lead.uncommittedBytes = c.log.bytesBetween(c.log.commit, c.log.last)
	if c.log.last == 0 {
		c.appendOwn(EntryConfig, c.firstConfiguration().Encode())
	}
	c.appendOwn(EntryNoOp, nil)
	c.lead.termStart = c.log.last
	c.lead.autoChangeDue = true
	for _, p := range c.peers {
		c.beginCatchup(p)
	}
	c.startRound()
}

// endLeadership fails the pending reads and discards the leader-only state.
func (c *Core) endLeadership() {
	c.failReads()
	c.lead = leadership{scratch: c.lead.scratch, scratchTimes: c.lead.scratchTimes}
	remaining := c.peers[:0:0]
	for _, p := range c.peers {
		if !p.leaving {
			remaining = append(remaining, p)
		}
	}
	if len(remaining) < len(c.peers) {
		c.peers = remaining
		c.contacts++
	}
}

func (c *Core) newSession() uint64 {
	c.lead.sessions++
	return c.lead.sessions
}

// ready reports whether this member is a leader that has committed an entry in its term. Until
// then, the leader's commit index may be stale (dissertation, section 6.4).
func (c *Core) ready() bool { return c.role == Leader && c.log.commit >= c.lead.termStart }

func (c *Core) tickLeader() {
	c.lead.tickedAt = c.now
	if c.checksQuorum() && !c.hasQuorumContact(c.quorumTimeout()) {
		c.becomeFollower(c.hard.Term, 0)
		return
	}
	if c.checksQuorum() && c.shouldYield() {
		c.yield()
		return
	}
	c.tickTransfer()
	if c.shouldRenewTerm() {
		c.renewTerm()
		return
	}
	if c.now >= c.lead.heartbeatAt {
		c.startRound()
		c.dropRemovedPeers()
		if c.lead.transfer.to != 0 {
			c.sendTimeoutNow() // the previous message may have been lost
		}
	}
}

// checksQuorum reports whether a leader steps down when it loses contact with a quorum, or
// when its entries do not commit.
func (c *Core) checksQuorum() bool {
	return c.cfg.CheckQuorum
}

func (c *Core) nextLeaderTick() time.Duration {
	next := c.lead.heartbeatAt
	if c.checksQuorum() {
		next = min(next, c.lastQuorumContact()+c.quorumTimeout())
	}
	// Reads start rounds and postpone the heartbeat timer, so these checks need their own.
	recheck := c.lead.tickedAt + c.cfg.heartbeatPeriod()
	if at, waiting := c.stallsAt(); waiting && at > c.lead.tickedAt {
		next = min(next, at)
	} else if waiting {
		next = min(next, recheck)
	}
	if c.lead.noLease {
		next = min(next, recheck)
	}
	if c.lead.transfer.to != 0 {
		next = min(next, c.lead.transfer.until)
	}
	return next
}

// lastQuorumContact returns the latest time at which the leader was in contact with a quorum,
// counting itself.
func (c *Core) lastQuorumContact() time.Duration {
	at := c.lead.scratchTimes[:0]
	if c.current().conf.isVoter(c.id) {
		at = append(at, c.now)
	}
	for _, p := range c.peers {
		if p.voter {
			at = append(at, p.pr.Contact)
		}
	}
	c.lead.scratchTimes = at
	return quorum.Reached(at)
}

// hasQuorumContact reports whether a quorum has responded within window.
func (c *Core) hasQuorumContact(window time.Duration) bool {
	return c.now-c.lastQuorumContact() < window
}

// dropRemovedPeers stops replicating to removed members that have learned of their removal or have
// exceeded leaveLimit.
func (c *Core) dropRemovedPeers() {
	kept := c.peers[:0:0]
	for _, p := range c.peers {
		if !p.leaving || (p.pr.Commit < p.leftAt && c.now < p.leaveBy) {
			kept = append(kept, p)
		}
	}
	if len(kept) < len(c.peers) {
		c.peers = kept
		c.contacts++
	}
}
