package raft

// append adds entries to the end of the log. A configuration entry takes effect immediately.
func (c *Core) append(es []Entry) {
	if c.role == Leader && c.log.commit == c.log.last {
		c.lead.progressAt = c.now
	}
	c.log.append(es...)
	changed := false
	for i := range es {
		if es[i].Kind != EntryConfig {
			continue
		}
		conf, err := DecodeConfiguration(es[i].Data)
		if err != nil {
			panicInvariant("failed to decode the previously validated configuration at index %d: %v", es[i].Index, err)
		}
		c.configs.push(es[i].Index, conf)
		changed = true
	}
	c.clock.appended(es[len(es)-1].Time, c.now)
	if changed {
		c.configChanged()
	}
}

// truncate removes the entries after the given index. In-flight writes still complete, but do not
// mark the removed indexes as durable (rule 9).
func (c *Core) truncate(after uint64) {
	c.keepTrust()
	c.log.truncate(after)
	c.writes.truncate(after)
	if c.configs.truncate(after) {
		c.configChanged()
	}
	// A truncation is always followed by an append, which updates the clock.
}

// configChanged updates the peers and the role after the current configuration has changed.
func (c *Core) configChanged() {
	c.syncPeers()
	c.contacts++
	c.lead.autoChangeDue = true
	if c.role == Leader {
		return
	}
	if passive := c.passiveRole(); c.role != PreCandidate && c.role != Candidate {
		c.role = passive
	} else if passive != Follower {
		c.becomeFollower(c.hard.Term, c.leader)
	}
}

// resetDirectory discards all state learned from the data directory of a replaced member. Otherwise
// the old match index would count for the new directory, which lacks those entries, and the next
// leader would record the old incarnation again.
func (p *peer) resetDirectory(c *Core) {
	p.seenIncarnation = Incarnation{}
	p.vote = votePending
	p.logEmpty = false
	p.hasLog = false
	if c.role == Leader {
		p.pr.Reset(c.log.last, c.newSession(), c.now)
		p.pr.Unheard = true
	}
}

// syncPeers rebuilds the peer list from the current configuration. Existing peers keep their state.
// A leader assigns each new peer a session number not yet used in this term (rule 10), and keeps a
// removed peer until that peer learns of its removal (rule 7).
func (c *Core) syncPeers() {
	conf := c.current()
	old := c.peers
	c.peers = make([]*peer, 0, len(conf.conf.Members))
	insert := func(p *peer) { // keeps c.peers sorted by ID
		i := len(c.peers)
		c.peers = append(c.peers, p)
		for ; i > 0 && c.peers[i-1].id > p.id; i-- {
			c.peers[i], c.peers[i-1] = c.peers[i-1], c.peers[i]
		}
	}
	for i := range conf.conf.Members {
		m := &conf.conf.Members[i]
		if m.ID == c.id {
			continue
		}
		var p *peer
		for _, o := range old {
			if o.id == m.ID && !o.leaving {
				p = o
			}
		}
		if p == nil {
			p = &peer{id: m.ID}
			if c.role == Leader {
				p.pr.Reset(c.log.last, c.newSession(), c.now)
				p.pr.Unheard = true
			}
		} else if c.role == Leader && !m.Incarnation.IsZero() && m.Incarnation != p.recorded &&
			m.Incarnation != p.seenIncarnation {
			p.pr.Reset(c.log.last, c.newSession(), c.now) // the data directory changed
		}
		// One append may both record an incarnation and replace it.
		if m.Incarnation.IsZero() && (!p.recorded.IsZero() || (!m.Former.IsZero() && p.seenIncarnation == m.Former)) {
			p.resetDirectory(c)
		}
		replaced := !p.recorded.IsZero() && m.Incarnation != p.recorded
		begins := c.role == Leader && m.Promote && (!p.member.Promote || replaced)
		p.voter = !m.Learner
		p.standby = m.Standby
		p.recorded = m.Incarnation
		p.member = *m
		if begins {
			c.beginCatchup(p)
		}
		insert(p)
	}
	if c.role != Leader {
		return
	}
	for _, o := range old {
		if _, listed := conf.conf.Member(o.id); listed {
			continue
		}
		if !o.leaving {
			o.leaving = true
			o.voter = false
			o.leftAt = conf.index
			o.leaveBy = c.now + leaveLimit
		}
		insert(o)
	}
}
