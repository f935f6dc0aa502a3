package raft

import "time"

// bootstrapState is how a member with an empty log comes to take part. [A wiped directory that starts again with
// the same flags would vote away what it had acknowledged.] It waits until every listed member said that
// its log is empty too, or until a leader's configuration with its incarnation is in its log.
type bootstrapState struct {
	// passed: everybody was empty, at a moment after this process began.
	passed bool
	// voted: storage holds a vote, so this directory took part before.
	voted   bool
	helloAt time.Duration
	// nonce marks the answers to the questions of this life of the process.
	nonce uint64
}

func (c *Core) restoreBootstrap(vote MemberID) {
	c.bootstrap.voted = vote != 0
	c.bootstrap.helloAt = c.now
	c.bootstrap.nonce = c.cfg.Rand(1<<63) + 1
	c.checkBootstrap()
}

// trusted reports whether this member may vote and campaign, as far as the identity of its directory goes. Where the
// configuration in effect does not list it any more, the one before speaks for it until that is committed.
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
			return false // another directory stands for this member
		}
	}
	return c.bootstrap.passed || c.bootstrap.voted || (at.index == 0 && c.log.last > 0)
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

// onHello answers a blank member. An empty log is what counts, not an unused vote: who voted in the first
// election must not keep the others from learning that there was nothing before it.
func onHello(c *Core, p *peer, m *Message) {
	c.send = append(c.send, Message{Type: MsgHelloResp, From: c.id, To: m.From, Round: m.Round, Blank: c.log.last == 0})
}

func onHelloResp(c *Core, p *peer, m *Message) {
	if m.Round != c.bootstrap.nonce || !c.bootstrapping() {
		c.Stats.Unexpected++
		return
	}
	p.logEmpty, p.hasLog = m.Blank, !m.Blank
	c.checkBootstrap()
}

// checkBootstrap looks whether everybody listed has answered to be empty. A member without a list waits for a
// leader.
func (c *Core) checkBootstrap() {
	conf := c.current().conf
	if _, listed := conf.Member(c.id); !listed || c.log.last > 0 || c.bootstrap.passed {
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

// awaited lists the members whose word a blank member of a first start waits for. It is nobody where one of them has a
// log: the cluster has begun then, and its leader has to take this member in.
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
