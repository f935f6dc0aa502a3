package raft

// onPreVote answers whether this member would vote for a candidate. It changes nothing: no term, no vote,
// no timer (dissertation, section 9.6). A grant echoes the term that was asked for, a refusal carries ours.
func onPreVote(c *Core, p *peer, m *Message) {
	if c.sticky(m) {
		c.Stats.StickyRefusals++
		c.rejectRequest(m, MsgPreVoteResp)
		return
	}
	free := m.Term > c.hard.Term || c.hard.Vote == m.From || (c.hard.Vote == 0 && c.leader == 0)
	if !free || !c.wouldVote(m) {
		c.rejectRequest(m, MsgPreVoteResp)
		return
	}
	c.send = append(c.send, Message{Type: MsgPreVoteResp, From: c.id, To: m.From, Term: m.Term})
}

// onVote answers a request for this term's vote (dissertation, section 3.4). The vote is said only once it
// is durable, and so is the repetition of one.
func onVote(c *Core, p *peer, m *Message) {
	repeated := c.hard.Vote == m.From
	// The promise to a leader outlives its term: this term may have been adopted without a vote.
	free := c.hard.Vote == 0 && c.leader == 0 && (m.Transfer || !c.bound())
	if !c.wouldVote(m) || (!repeated && !free) {
		c.rejectRequest(m, MsgVoteResp)
		return
	}
	if !repeated {
		c.hard.Vote = m.From
		c.hardChanged = true
		c.resetElectionTimer()
	}
	c.onceDurable = append(c.onceDurable, Message{Type: MsgVoteResp, From: c.id, To: m.From, Term: c.hard.Term})
}

// wouldVote tells whether a candidate's log is new enough, for any log and for one that lost its end, and
// whether this member may vote at all.
func (c *Core) wouldVote(m *Message) bool {
	if !c.trusted() {
		return false
	}
	if !c.log.upToDate(m.Index, m.LogTerm) {
		if c.role == Standby {
			c.Stats.StandbyRefusals++
		}
		return false
	}
	return c.recovering == nil || !(Mark{LastTerm: m.LogTerm, Last: m.Index}).Before(*c.recovering)
}
