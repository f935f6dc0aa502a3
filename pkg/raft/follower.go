package raft

import "time"

// acceptLeader records the sender of an append or heartbeat in the current term as the leader. It
// returns false if the term already has a different leader, which cannot happen with correct
// members.
func (c *Core) acceptLeader(from MemberID) bool {
	if c.leader != 0 && c.leader != from {
		c.Stats.BadMessages++
		return false
	}
	if c.role == PreCandidate || c.role == Candidate {
		c.becomeFollower(c.hard.Term, from)
	}
	c.setLeader(from)
	c.contact()
	return true
}

// onAppend handles an append request from the leader (dissertation, section 3.5).
func onAppend(c *Core, p *peer, m *Message) {
	if !c.acceptLeader(m.From) {
		return
	}
	last := m.Index + uint64(len(m.Entries))
	newEntries := m.Entries
	if base := c.log.base; m.Index < base {
		// Entries covered by a snapshot are committed, so they match every leader's log and need no
		// comparison.
		if last <= base {
			c.acknowledge(m, base)
			return
		}
		newEntries = newEntries[base-m.Index:]
	} else if !c.log.matches(m.Index, m.LogTerm) {
		c.reject(m, m.LogTerm)
		return
	}
	for len(newEntries) > 0 && c.log.matches(newEntries[0].Index, newEntries[0].Term) {
		newEntries = newEntries[1:] // a duplicate must not truncate later entries (rule 3)
	}
	if len(newEntries) > 0 && !c.accept(newEntries) {
		return
	}
	// Commit only up to the end of the message, because later local entries may be from another
	// leader (rule 4).
	c.commitTo(min(m.Commit, last))
	c.acknowledge(m, last)
}

// accept appends the leader's new entries, replacing any conflicting ones.
func (c *Core) accept(es []Entry) bool {
	if es[0].Index <= c.log.commit {
		c.Stats.StaleTerm++ // the sender may be deposed; see conflicts
		return false
	}
	// Validate first, so that an invalid configuration does not leave the message partially
	// appended.
	for i := range es {
		if es[i].Kind == EntryConfig {
			if _, err := DecodeConfiguration(es[i].Data); err != nil {
				c.Stats.BadMessages++
				return false
			}
		}
	}
	if es[0].Index <= c.log.last {
		c.truncate(es[0].Index - 1)
	}
	c.append(es)
	return true
}

// reject rejects an append whose preceding entry is not in the log, and includes a hint about where
// the logs may still match (rule 11). The response does not depend on durable state, so it is sent
// immediately.
func (c *Core) reject(m *Message, term uint64) {
	hint, hintTerm := c.log.mayMatch(m.Index, term)
	c.send = append(c.send, Message{Type: MsgAppendResp, From: c.id, To: m.From, Term: c.hard.Term, Session: m.Session,
		Reject: true, Index: m.Index, Hint: hint, LogTerm: hintTerm, Commit: c.log.commit})
}

// acknowledge confirms to the leader that the logs match up to index. The response is sent once the
// entries are durable (rule 1). Consecutive acknowledgements within one Output are merged.
func (c *Core) acknowledge(m *Message, index uint64) {
	promise := c.promise()
	if n := len(c.onceDurable); n > 0 {
		before := &c.onceDurable[n-1]
		if before.Type == MsgAppendResp && before.To == m.From && before.Term == c.hard.Term && before.Session == m.Session {
			before.Index = max(before.Index, index)
			before.Commit = c.log.commit
			return
		}
	}
	c.onceDurable = append(c.onceDurable, Message{
		Type:    MsgAppendResp,
		From:    c.id,
		To:      m.From,
		Term:    c.hard.Term,
		Session: m.Session,
		Index:   index,
		Commit:  c.log.commit,
		Promise: promise,
	})
}

// promise returns the sticky window to include in an acknowledgement. The longest window ever
// promised is persisted before it is sent, because the voter must honor it after a restart (rule
// 18).
func (c *Core) promise() time.Duration {
	if c.hard.Promise < c.cfg.ElectionTimeoutMin {
		c.hard.Promise = c.cfg.ElectionTimeoutMin
		c.hardChanged = true
	}
	return c.cfg.ElectionTimeoutMin
}

// onHeartbeat handles a heartbeat from the leader. The response waits only for the term and the
// promise to be durable, so that a follower's stalled disk cannot depose the leader (rule 13).
func onHeartbeat(c *Core, p *peer, m *Message) {
	if !c.acceptLeader(m.From) {
		return
	}
	resp := Message{Type: MsgHeartbeatResp, From: c.id, To: m.From, Term: c.hard.Term, Session: m.Session, Round: m.Round,
		Promise: c.promise()}
	switch {
	case m.Index < c.log.base, m.LogTerm == 0 && m.Index <= c.log.last:
		// The leader or this member has compacted the entry, so the terms cannot be compared. The
		// next append carries the commit index.
	case c.log.matches(m.Index, m.LogTerm):
		// Commit only up to the leader's match index for this member (rule 4).
		c.commitTo(min(m.Commit, m.Index))
	case m.LogTerm == 0:
		c.reject(m, c.hard.Term)
	default:
		// Entries at or below the leader's match index are missing or corrupt (rule 15). Notify the
		// leader now, because it may have no entries to send.
		c.reject(m, m.LogTerm)
	}
	resp.Commit = c.log.commit
	resp.Hint = uint64(len(c.writes.queue))
	if c.stored.Term == c.hard.Term && c.stored.Promise == c.hard.Promise {
		c.send = append(c.send, resp)
	} else {
		c.onceDurable = append(c.onceDurable, resp)
	}
}
