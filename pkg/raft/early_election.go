package raft

import "time"

// lostLeader records that the connection from the leader of a term is closed.
type lostLeader struct {
	id   MemberID // 0 if the connection is open
	term uint64
	at   time.Duration
}

// SetConnected reports that the connection that carries a peer's heartbeats has opened or closed.
// The call is optional, and a wrong or late report is safe.
//
// While the leader's connection is closed, the followers do not wait for their randomized timeouts.
// They start a pre-vote in the order of their IDs as soon as their promises have expired (rule 21).
// The randomized timer keeps running, so an early pre-vote that fails delays nothing.
func (c *Core) SetConnected(id MemberID, connected bool, now time.Duration) {
	c.beginInput(now)
	switch {
	case connected && id == c.election.lost.id:
		c.election.lost = lostLeader{}
	case !connected && id == c.leader:
		c.election.lost = lostLeader{id, c.hard.Term, c.now}
	}
	c.finishInput()
}

// earlySlot returns the interval between the early pre-votes of two consecutive members. The
// interval must exceed the one-way latency, which a sound election timeout does many times over.
func (c *Config) earlySlot() time.Duration { return c.ElectionTimeoutMin / 12 }

// earlyCampaignAt returns the start of this member's early pre-vote, or false if none is planned.
// A message from the leader postpones the pre-vote but does not cancel it, because the last appends
// of a crashed leader can arrive after its heartbeat connection has closed.
func (c *Core) earlyCampaignAt() (time.Duration, bool) {
	e := &c.election
	leaderLost := e.lost.id != 0 && e.lost.id == c.leader && e.lost.term == c.hard.Term
	if !leaderLost || c.role != Follower || !c.eligible() {
		return 0, false
	}
	// Counting from a late report keeps the members' slots apart.
	at := max(e.lost.at, e.boundUntil, e.contact+c.cfg.ElectionTimeoutMin)
	slot := c.cfg.earlySlot()
	for _, p := range c.peers {
		if p.voter && !p.standby && p.id != c.leader && p.id < c.id {
			at += slot
		}
	}
	return at + slot/8, true // the other voters' promises may expire slightly later
}

// tickEarlyCampaign starts the early pre-vote if it is due. Unlike preCampaign, it leaves the
// election timer running.
func (c *Core) tickEarlyCampaign() {
	if at, ok := c.earlyCampaignAt(); !ok || c.now < at {
		return
	}
	c.Stats.Elections++
	c.setLeader(0)
	c.role = PreCandidate
	c.election.early = true
	c.clearVotes()
	c.requestVotes(false)
	c.countVotes()
}

// voteRetryPeriod returns the interval between retries of vote requests. An early pre-vote can
// reach a voter just before its promise expires, so it is retried well within one slot.
func (c *Core) voteRetryPeriod() time.Duration {
	if c.election.early {
		return max(min(c.cfg.earlySlot()/4, c.cfg.heartbeatPeriod()), 1)
	}
	return c.cfg.heartbeatPeriod()
}

// yieldEarlyCampaign is called after this member has granted the pre-vote m. It abandons an early
// pre-vote in favor of a longer log or a lower ID, because two members that both win a pre-vote
// split the vote.
func (c *Core) yieldEarlyCampaign(m *Message) {
	if c.role != PreCandidate || !c.election.early {
		return
	}
	if m.From < c.id || m.LogTerm != c.log.lastTerm || m.Index != c.log.last {
		c.role = c.passiveRole()
		c.election.early = false
		c.clearVotes()
	}
}
