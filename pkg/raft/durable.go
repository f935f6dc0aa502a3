package raft

import "time"

// write describes a batch that is being persisted.
type write struct {
	seq            uint64
	last, lastTerm uint64 // end of the log after this batch
	durableIndex   uint64 // last index that the batch makes durable; lowered by truncation
	hard           HardState
	changes        bool // false if the batch writes nothing and only preserves message order
	at             time.Duration
}

// writes tracks the batches that have been output but not yet reported durable, oldest first. When
// a batch is durable, so are all earlier batches.
type writes struct {
	queue     []write
	seq       uint64
	submitted uint64 // last log index after the latest batch, or at startup
}

// truncate limits the indexes that the batches in flight can mark as durable. Otherwise, completing
// the write of a truncated entry would acknowledge its replacement at the same index before the
// replacement is written.
func (w *writes) truncate(after uint64) {
	for i := range w.queue {
		w.queue[i].durableIndex = min(w.queue[i].durableIndex, after)
	}
}

// nextBatch collects the state to persist and the messages that must wait for the write.
func (c *Core) nextBatch() *AppendBatch {
	changes := c.hardChanged || c.log.submitted < c.log.last || c.writes.submitted > c.log.submitted || c.installing != nil
	if !changes && len(c.writes.queue) == 0 {
		// All earlier writes are durable, so the messages can be sent now.
		c.send = append(c.send, c.onceDurable...)
		c.onceDurable = nil
		return nil
	}
	if !changes && len(c.onceDurable) == 0 {
		return nil
	}
	hard := c.hard
	hard.Commit = c.log.commit
	c.writes.seq++
	entries, _ := c.log.slice(c.log.submitted+1, c.log.last+1, int(^uint(0)>>1))
	batch := &AppendBatch{Seq: c.writes.seq, HardState: hard, TruncateAfter: c.log.submitted, Entries: entries,
		Snapshot: c.installing, Last: c.log.last, LastTerm: c.log.lastTerm, MustWrite: changes, ThenSend: c.onceDurable}
	c.installing = nil
	c.writes.queue = append(c.writes.queue, write{seq: batch.Seq, last: c.log.last, lastTerm: c.log.lastTerm,
		durableIndex: c.log.last, hard: c.hard, changes: changes, at: c.now})
	c.writes.submitted = c.log.last
	c.log.submitted = c.log.last
	c.hardChanged = false
	c.onceDurable = nil
	return batch
}

// AppendDone reports that batch seq and all earlier batches are durable. term and last must be the
// batch's LastTerm and Last. A completion that does not match all three values is ignored and
// counted in Stats (rule 9).
func (c *Core) AppendDone(seq, term, last uint64, now time.Duration) {
	c.beginInput(now)
	defer c.finishInput()
	n := -1
	for i := range c.writes.queue {
		if w := &c.writes.queue[i]; w.seq == seq {
			if w.lastTerm == term && w.last == last {
				n = i
			}
			break
		}
	}
	if n < 0 {
		c.Stats.StaleCompletions++
		return
	}
	done := c.writes.queue[n]
	c.writes.queue = c.writes.queue[n+1:]
	if len(c.writes.queue) == 0 {
		c.writes.queue = nil
	}
	if c.role == Candidate && c.stored.Term < c.hard.Term && done.hard.Term == c.hard.Term {
		c.election.at = c.now + c.election.timeout // the vote requests are sent only now (rule 25)
	}
	c.stored = done.hard
	c.log.durable = max(c.log.durable, done.durableIndex)
	switch c.role {
	case Candidate:
		c.countVotes()
	case Leader:
		c.maybeCommit()
	}
	c.trimTail()
}

// diskStalled reports whether a write has been in flight for longer than an election timeout. A
// stalled member cannot persist its own vote before the election times out (rule 13).
func (c *Core) diskStalled() bool {
	for i := range c.writes.queue {
		if w := &c.writes.queue[i]; w.changes {
			return c.now-w.at > c.cfg.ElectionTimeoutMax
		}
	}
	return false
}
