package raft

// onPreVote tells the candidate whether this member would vote for it. It does not change the term,
// the vote or the election timer (dissertation, section 9.6). A grant echoes the requested term,
// and a rejection carries this member's term.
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
	c.yieldEarlyCampaign(m)
}

// onVote handles a vote request for the current term (dissertation, section 3.4). A grant,
// including a repeated one, is sent only after the vote is durable.
func onVote(c *Core, p *peer, m *Message) {
	c.rankAgainstCandidate(m)
	alreadyGranted := c.hard.Vote == m.From
	// Honor the promise even after the leader's term has ended, because this member may have
	// adopted the current term without voting.
	free := c.hard.Vote == 0 && c.leader == 0 && (m.Transfer || !c.boundByPromise())
	if !c.wouldVote(m) || (!alreadyGranted && !free) {
		c.rejectRequest(m, MsgVoteResp)
		return
	}
	if !alreadyGranted {
		c.hard.Vote = m.From
		c.hardChanged = true
		c.resetElectionTimer()
	}
	c.onceDurable = append(c.onceDurable, Message{Type: MsgVoteResp, From: c.id, To: m.From, Term: c.hard.Term})
}

// wouldVote reports whether this member may vote and the candidate's log is sufficiently
// up-to-date. For a recovering member, the candidate's log must also reach the recovery mark.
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
