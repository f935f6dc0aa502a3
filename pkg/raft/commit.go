package raft

import "github.com/coordd/coordd/pkg/raft/quorum"

// maybeCommit advances the commit index to the highest index that is durable on a quorum, provided
// that the entry there is from the current term (dissertation, section 3.6.2, figure 3.7; rule 2).
// Match indexes only increase, so responses from earlier rounds still count.
func (c *Core) maybeCommit() {
	matches := c.lead.scratch[:0]
	if c.current().conf.isVoter(c.id) {
		matches = append(matches, c.log.durable) // the leader also counts only durable entries
	}
	for _, p := range c.peers {
		if p.voter {
			matches = append(matches, p.pr.Match)
		}
	}
	c.lead.scratch = matches
	index := quorum.Reached(matches)
	if index > c.log.commit && c.log.term(index) == c.hard.Term {
		c.commitTo(index)
	}
}

// commitTo advances the commit index.
func (c *Core) commitTo(index uint64) {
	if index <= c.log.commit {
		return
	}
	if index > c.log.last {
		panicInvariant("commit index %d exceeds last index %d", index, c.log.last)
	}
	before := c.log.commit
	c.log.commit = index
	if len(c.configs.stack) > 1 {
		c.recordListed()
	}
	if c.configs.dropObsolete(index) {
		c.contacts++
		c.lead.autoChangeDue = true
		if c.removed() {
			// Persist the commit index, so that the removal is known after a restart.
			c.hardChanged = true
		}
	}
	bytes := c.log.bytesBetween(before, index)
	c.applies.waitingBytes += bytes
	if c.role != Leader {
		return
	}
	c.lead.progressAt = c.now
	c.lead.uncommittedBytes -= bytes
	if c.lead.uncommittedBytes < 0 || index == c.log.last {
		c.lead.uncommittedBytes = 0
	}
	// A leader that removes itself remains leader until the removal is committed (dissertation,
	// section 4.2.2). It then tells a follower to campaign immediately, so that the cluster does
	// not wait for an election timeout.
	if at := c.current(); at.index <= index && !at.conf.isVoter(c.id) {
		if p := c.transferTarget(0); p != nil && p.pr.Match == c.log.last {
			c.send = append(c.send, Message{Type: MsgTimeoutNow, From: c.id, To: p.id, Term: c.hard.Term})
		}
		c.becomeFollower(c.hard.Term, 0)
	}
}
