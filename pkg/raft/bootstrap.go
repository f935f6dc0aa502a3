package raft

import "time"

// bootstrapState tracks whether a member with an empty log may take part in elections. The member
// waits until every listed member has reported an empty log too, or until its log contains a
// leader's configuration that records its incarnation. Otherwise a node restarted with a wiped data
// directory and the same flags could help elect a leader that lacks entries the node had
// acknowledged.
type bootstrapState struct {
	// passed is true if every member reported an empty log after this process started, or if
	// keepTrust has found this directory in a first configuration.
	passed bool
	// held is true while the caller prevents the check from passing.
	held bool
	// voted is true if storage holds a vote, which shows that this data directory has taken part in
	// an election before. An explicit bootstrap stores a vote in term 0.
	voted   bool
	helloAt time.Duration
	// nonce identifies the responses to hello messages sent since this process started.
	nonce uint64
}

func (c *Core) restoreBootstrap(vote MemberID) {
	c.bootstrap.voted = vote != 0
	c.bootstrap.held = c.cfg.HoldBootstrap
	c.bootstrap.helloAt = c.now
	c.bootstrap.nonce = c.cfg.Rand(1<<63) + 1
	c.checkBootstrap()
}

// trusted reports whether the identity of the data directory allows this member to vote and
// campaign. If the current configuration removes the member, the previous configuration applies
// until the removal is committed.
func (c *Core) trusted() bool {
	at := c.current()
	m, listed := at.conf.Member(c.id)
	if !listed {
		m, listed = c.configs.active(c.log.commit).conf.Member(c.id)
	}
	if at.index > 0 {
		if listed && m.Incarnation == c.cfg.Incarnation {
			return true
		}
		if listed && !m.Incarnation.IsZero() {
			return false // the configuration records a different data directory for this member
		}
	}
	return c.bootstrap.passed || c.bootstrap.voted || (at.index == 0 && c.log.last > 0)
}

// keepVoteStored makes a member vote for itself in a term that it entered without voting, while
// the stored vote is the only evidence that the directory was not wiped. Otherwise a restart could
// leave the first leader without a quorum. The member does not campaign with this vote.
func (c *Core) keepVoteStored() {
	// A vote in term 0 is reserved for an explicit bootstrap.
	initialized := c.bootstrap.voted || (c.bootstrap.passed && c.hard.Term > 0)
	if !initialized || c.hard.Vote != 0 {
		return
	}
	if m, listed := c.current().conf.Member(c.id); listed && m.Incarnation.IsZero() && m.Former.IsZero() {
		c.hard.Vote = c.id
		c.hardChanged = true
	}
}

// keepTrust must precede the removal of log entries. If two members have each written a first
// configuration, the one that prevails may not record this directory although the other one did.
func (c *Core) keepTrust() {
	if c.log.commit == 0 && c.current().index == 1 && c.trusted() {
		c.bootstrap.passed = true
	}
}

func (c *Core) bootstrapping() bool {
	return c.log.last == 0 && !c.bootstrap.passed && len(c.peers) > 0
}

func (c *Core) tickBootstrap() {
	if !c.bootstrapping() || c.now < c.bootstrap.helloAt {
		return
	}
	c.bootstrap.helloAt = c.now + c.cfg.heartbeatPeriod()
	for _, p := range c.peers {
		if !p.logEmpty {
			c.send = append(c.send, Message{Type: MsgHello, From: c.id, To: p.id, Round: c.bootstrap.nonce})
		}
	}
}

// onHello responds to an uninitialized member. The response depends only on whether the log is
// empty, not on the vote: a member that voted in the first election must not prevent the others
// from learning that the cluster is new.
func onHello(c *Core, p *peer, m *Message) {
	c.send = append(c.send, Message{Type: MsgHelloResp, From: c.id, To: m.From, Round: m.Round, Blank: c.log.last == 0})
}

func onHelloResp(c *Core, p *peer, m *Message) {
	if m.Round != c.bootstrap.nonce || !c.bootstrapping() {
		c.Stats.Unexpected++
		return
	}
	p.logEmpty = m.Blank
	p.hasLog = !m.Blank
	c.checkBootstrap()
}

// HoldBootstrap sets whether a member with an empty log must postpone the bootstrap, even if all
// static members have reported an empty log. A held member still responds to the other members and
// follows a leader. HoldBootstrap has no effect once the member has passed the bootstrap check.
func (c *Core) HoldBootstrap(hold bool, now time.Duration) {
	c.beginInput(now)
	c.bootstrap.held = hold
	c.checkBootstrap()
	c.finishInput()
}

// checkBootstrap completes the bootstrap check once all listed members have reported an empty log.
// A member without a static member list waits for a leader instead.
func (c *Core) checkBootstrap() {
	conf := c.current().conf
	if _, listed := conf.Member(c.id); !listed || c.log.last > 0 || c.bootstrap.passed || c.bootstrap.held {
		return
	}
	for _, p := range c.peers {
		if !p.logEmpty {
			return
		}
	}
	c.bootstrap.passed = true
	c.resetElectionTimer()
}

// awaited returns the members that an uninitialized member is waiting for during bootstrap. It
// returns nil if any peer has a log: the cluster already exists then, and its leader must admit
// this member.
func (c *Core) awaited() (members []MemberID) {
	if conf := c.current(); conf.index > 0 || !c.bootstrapping() || c.trusted() {
		return nil
	}
	for _, p := range c.peers {
		switch {
		case p.hasLog:
			return nil
		case !p.logEmpty:
			members = append(members, p.id)
		}
	}
	return members
}
