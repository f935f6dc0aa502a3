package raft

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/quorum"
)

// rounds records the send times of recent heartbeat rounds.
type rounds struct {
	last   uint64          // latest round number, starting at 1
	sentAt []time.Duration // send times of the rounds up to last, ascending

	confirmed uint64        // latest round that a quorum has acknowledged
	broadcast time.Duration // for Output.Broadcast
}

// begin starts a round and discards rounds older than keep.
func (r *rounds) begin(now, keep time.Duration) uint64 {
	n := 0
	for n < len(r.sentAt) && now-r.sentAt[n] > keep {
		n++
	}
	r.sentAt = append(r.sentAt[n:], now)
	r.last++
	return r.last
}

// sent returns the send time of a round, or false if the round has been discarded.
func (r *rounds) sent(round uint64) (time.Duration, bool) {
	first := r.last + 1 - uint64(len(r.sentAt))
	if round < first || round > r.last {
		return 0, false
	}
	return r.sentAt[round-first], true
}

// confirm records that a quorum has acknowledged a round. The time counts from the oldest round
// that was still unconfirmed, so that it includes the delay from lost heartbeats.
func (r *rounds) confirm(round uint64, now time.Duration) {
	if round <= r.confirmed {
		return
	}
	oldest := max(r.confirmed+1, r.last+1-uint64(len(r.sentAt)))
	if sent, ok := r.sent(oldest); ok && oldest <= round {
		r.broadcast = max(r.broadcast, now-sent)
	}
	r.confirmed = round
}

// quorumRound returns the latest round that a quorum of the current voters has acknowledged.
func (c *Core) quorumRound() uint64 {
	acked := c.lead.scratch[:0]
	if c.current().conf.isVoter(c.id) {
		acked = append(acked, c.lead.rounds.last)
	}
	for _, p := range c.peers {
		if p.voter {
			acked = append(acked, p.pr.Round)
		}
	}
	c.lead.scratch = acked
	return quorum.Reached(acked)
}

// startRound sends a heartbeat to every peer. Heartbeats are small, separate messages that do not
// queue behind appends. Their responses confirm leadership for reads and renew the lease.
func (c *Core) startRound() {
	c.lead.heartbeatAt = c.now + c.cfg.heartbeatPeriod()
	round := c.lead.rounds.begin(c.now, 2*c.cfg.ElectionTimeoutMax)
	c.batchReads(round)
	for _, p := range c.peers {
		c.sendHeartbeat(p)
	}
	c.lead.rounds.confirm(c.quorumRound(), c.now)
	c.finishReads() // a sole voter is its own quorum
}

func (c *Core) sendHeartbeat(p *peer) {
	c.send = append(c.send, Message{Type: MsgHeartbeat, From: c.id, To: p.id, Term: c.hard.Term, Session: p.pr.Session,
		Index: p.pr.Match, LogTerm: c.log.term(p.pr.Match), Commit: min(p.pr.Match, c.log.commit), Round: c.lead.rounds.last})
}

// onHeartbeatResp handles a heartbeat response, which acknowledges no log entries (rule 4).
func onHeartbeatResp(c *Core, p *peer, m *Message) {
	if !p.inSession(m) {
		c.Stats.Unexpected++
		return
	}
	if m.Round > c.lead.rounds.last {
		c.Stats.BadMessages++
		return
	}
	p.pr.Answered(c.now)
	if m.Hint > 0 {
		p.writingAt = c.now
	}
	if p.pr.HeartbeatAnswered() {
		p.sendEmptyAppend = true
	}
	if !p.counts(m) {
		return
	}
	p.pr.Commit = max(p.pr.Commit, m.Commit)
	if sent, ok := c.lead.rounds.sent(m.Round); ok {
		promised := time.Duration(float64(m.Promise) / c.cfg.DriftBound)
		p.pr.PromisedUntil = max(p.pr.PromisedUntil, sent+promised)
	}
	if m.Round > p.pr.Round {
		p.pr.Round = m.Round
		c.lead.rounds.confirm(c.quorumRound(), c.now)
		c.finishReads()
	}
}
