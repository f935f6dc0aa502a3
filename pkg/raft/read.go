package raft

import "time"

// readRequest is a read that is waiting for leadership to be confirmed. For a local read, from is 0
// and id is the argument of ReadIndex. For a follower's read, id is the follower's request number.
type readRequest struct {
	from MemberID
	id   uint64
}

// readBatch holds the reads that are waiting for one heartbeat round, and the commit index at the
// start of that round.
type readBatch struct {
	round uint64
	index uint64
	reqs  []readRequest
}

// reads holds the pending reads of a leader or follower.
type reads struct {
	waiting []readRequest // leader: waiting for the next round
	batches []readBatch   // leader: waiting for a quorum; ascending by round

	unsent    []uint64 // follower: waiting for the next request
	forwarded []uint64 // follower: waiting for the response to request
	request   uint64
	minIndex  uint64 // commit index when request was first sent
	resendAt  time.Duration
	// nextRequest starts at a random value, so that a delayed response from before a restart does
	// not match a new request.
	nextRequest uint64
}

// ReadIndex requests a read index, which covers every entry committed on any member before this
// call. The result appears in Output.Reads with the same id, and the read can be served once that
// index is applied. A leader delays the read until it has committed an entry in its term.
func (c *Core) ReadIndex(id uint64, now time.Duration) {
	c.beginInput(now)
	defer c.finishInput()
	switch {
	case c.role == Leader:
		c.reads.waiting = append(c.reads.waiting, readRequest{id: id})
	case c.leader != 0:
		c.reads.unsent = append(c.reads.unsent, id)
	default:
		c.readStates = append(c.readStates, ReadState{ID: id, Err: ErrNotLeader})
	}
}

// onReadIndex handles a follower's read index request. A follower has only one request in flight,
// so only the latest one is tracked.
func onReadIndex(c *Core, p *peer, m *Message) {
	if p.request.id == m.Round && p.request.from != 0 {
		return // retry of a pending request
	}
	p.pr.Answered(c.now)
	p.request = readRequest{from: p.id, id: m.Round}
	c.reads.waiting = append(c.reads.waiting, p.request)
}

func rejectReadIndex(c *Core, p *peer, m *Message) { c.rejectRequest(m, MsgReadIndexResp) }

// startReadRound starts a heartbeat round for the waiting reads, unless a round for earlier reads
// is still in flight. Reads that arrive in the meantime share the next round.
func (c *Core) startReadRound() {
	if len(c.reads.waiting) > 0 && len(c.reads.batches) == 0 && c.readable() {
		c.startRound()
	}
}

// readable reports whether this leader's commit index covers every committed entry (dissertation,
// section 6.4).
func (c *Core) readable() bool { return c.ready() }

// batchReads assigns the waiting reads to the round that is about to be sent, which guarantees that
// the round starts after the reads arrived. Their read index is the current commit index
// (dissertation, section 6.4).
func (c *Core) batchReads(round uint64) {
	if len(c.reads.waiting) == 0 || !c.readable() {
		return
	}
	c.reads.batches = append(c.reads.batches, readBatch{round: round, index: c.log.commit, reqs: c.reads.waiting})
	c.reads.waiting = nil
}

// finishReads completes the reads whose round a quorum has acknowledged.
func (c *Core) finishReads() {
	if len(c.reads.batches) == 0 {
		return
	}
	proved := c.quorumRound()
	n := 0
	for n < len(c.reads.batches) && c.reads.batches[n].round <= proved {
		c.respondToReads(&c.reads.batches[n])
		n++
	}
	c.reads.batches = c.reads.batches[n:]
	if len(c.reads.batches) == 0 {
		c.reads.batches = nil
	}
}

func (c *Core) respondToReads(j *readBatch) {
	for _, r := range j.reqs {
		if r.from == 0 {
			c.readStates = append(c.readStates, ReadState{ID: r.id, Index: j.index})
			continue
		}
		c.send = append(c.send, Message{
			Type:  MsgReadIndexResp,
			From:  c.id,
			To:    r.from,
			Term:  c.hard.Term,
			Round: r.id,
			Index: j.index,
		})
		if p := c.peer(r.from); p != nil {
			if p.request == r {
				p.request = readRequest{}
			}
			p.notifyCommit = true // the follower must apply up to the read index
		}
	}
}

// failReads fails all pending reads of a leader that has stepped down.
func (c *Core) failReads() {
	fail := func(reqs []readRequest) {
		for _, r := range reqs {
			if r.from == 0 {
				c.readStates = append(c.readStates, ReadState{ID: r.id, Err: ErrLeadershipLost})
				continue
			}
			c.send = append(c.send, Message{
				Type:   MsgReadIndexResp,
				From:   c.id,
				To:     r.from,
				Term:   c.hard.Term,
				Round:  r.id,
				Reject: true,
			})
		}
	}
	for i := range c.reads.batches {
		fail(c.reads.batches[i].reqs)
	}
	fail(c.reads.waiting)
	c.reads.batches = nil
	c.reads.waiting = nil
}

// forwardReads sends a follower's reads to the leader, one request at a time. Reads that arrive
// while a request is in flight share the next request, because the pending response may predate
// them.
func (c *Core) forwardReads() {
	if len(c.reads.unsent) == 0 || len(c.reads.forwarded) > 0 || c.leader == 0 {
		return
	}
	c.reads.forwarded = c.reads.unsent
	c.reads.unsent = nil
	c.reads.nextRequest++
	c.reads.request = c.reads.nextRequest
	c.reads.minIndex = c.log.commit
	c.sendForwarded()
}

func (c *Core) sendForwarded() {
	c.reads.resendAt = c.now + c.cfg.heartbeatPeriod()
	c.send = append(c.send, Message{
		Type:  MsgReadIndex,
		From:  c.id,
		To:    c.leader,
		Term:  c.hard.Term,
		Round: c.reads.request,
	})
}

// tickForwarded retries a pending read index request, in case the request or its response was lost.
func (c *Core) tickForwarded() {
	if len(c.reads.forwarded) > 0 && c.leader != 0 && c.now >= c.reads.resendAt {
		c.sendForwarded()
	}
}

func onReadIndexResp(c *Core, p *peer, m *Message) {
	if m.From != c.leader || len(c.reads.forwarded) == 0 || m.Round != c.reads.request {
		c.Stats.Unexpected++
		return
	}
	if m.Reject {
		c.endForwarded(ErrNotLeader)
		return
	}
	if m.Index < c.reads.minIndex {
		c.Stats.CommitConflicts++ // a confirmed leader lacks committed entries (rule 28)
		c.endForwarded(ErrNotLeader)
		return
	}
	for _, id := range c.reads.forwarded {
		c.readStates = append(c.readStates, ReadState{ID: id, Index: m.Index})
	}
	c.reads.forwarded = nil
}

// endForwarded fails the reads whose request is in flight.
func (c *Core) endForwarded(err error) {
	for _, id := range c.reads.forwarded {
		c.readStates = append(c.readStates, ReadState{ID: id, Err: err})
	}
	c.reads.forwarded = nil
}

// failForwarded fails all of a follower's pending reads after a leader change.
func (c *Core) failForwarded(err error) {
	c.endForwarded(err)
	for _, id := range c.reads.unsent {
		c.readStates = append(c.readStates, ReadState{ID: id, Err: err})
	}
	c.reads.unsent = nil
}
