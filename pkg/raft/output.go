package raft

// Output returns the work that has accumulated since the last call. The effects of all inputs since
// that call are batched. The core never modifies the returned data. The caller must not modify the
// entries either, because they are shared.
func (c *Core) Output() Output {
	if c.role == Leader {
		c.startReadRound()
		for _, p := range c.peers {
			c.replicate(p)
		}
	} else {
		c.forwardReads()
	}
	c.keepVoteStored()
	var out Output
	out.Append = c.nextBatch()
	out.Restore = c.restoring
	c.restoring = nil
	out.Apply = c.nextApply()
	out.Send = c.send
	out.Reads = c.readStates
	out.Fetch = c.fetches
	c.send = nil
	c.readStates = nil
	c.fetches = nil
	out.Broadcast = c.lead.rounds.broadcast
	c.lead.rounds.broadcast = 0
	out.State = c.softState()
	out.Changed = out.State != c.reported
	c.reported = out.State
	c.valid()
	return out
}

func (c *Core) softState() SoftState {
	return SoftState{
		Role: c.role, Term: c.hard.Term, Leader: c.leader, Commit: c.log.commit, Last: c.log.last,
		Ready: c.ready(), Recovering: c.recovering != nil, Blank: c.log.last == 0 && !c.trusted(),
		ConfigIndex: c.current().index, Contacts: c.contacts, Removed: c.removed(),
	}
}
