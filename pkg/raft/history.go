package raft

import (
	"bytes"
	"slices"
)

// Every leader has all entries that were committed up to its term (dissertation, section 3.6). A
// message that shows otherwise proves that the cluster has two histories, for example because a
// voter was reverted to an old copy of its disk (rule 28).

// admitHistory decides whether a message that has passed admit is consistent with this member's
// history. The sender's term is not stale, and a leader never changes its log during its term, so
// delay, duplication and reordering do not affect the result.
func (c *Core) admitHistory(m *Message) bool {
	switch m.Type {
	case MsgPreVote:
		return c.admitCandidate(m, MsgPreVoteResp)
	case MsgVote:
		return c.admitCandidate(m, MsgVoteResp)
	case MsgAppend, MsgHeartbeat, MsgSnapshot:
		if c.role != Leader && c.conflicts(m) {
			c.Stats.CommitConflicts++
			return false
		}
	}
	return true
}

// admitCandidate rejects a candidate whose log seems up-to-date, but ends within the committed
// entries. As leader, that candidate would stop the majority that elected it.
func (c *Core) admitCandidate(m *Message, response MessageType) bool {
	if m.Index <= c.log.commit && m.LogTerm > c.log.lastTerm {
		c.rejectRequest(m, response)
		return false
	}
	return true
}

// conflicts reports whether a leader's message contradicts this member's history.
func (c *Core) conflicts(m *Message) bool {
	commit := m.Commit
	if s := m.Snapshot; m.Type == MsgSnapshot {
		if c.log.contradicts(s.Index, s.Term) {
			return true
		}
		commit = s.Index
	}
	// A leader may be deposed although its term seems current, if this member has forgotten the
	// term in which its entries were committed. Only that leader's committed entries are proof.
	knowsTerm := c.log.commit != c.log.inferredCommit
	contradicts := func(index, term uint64) bool {
		return (knowsTerm || index <= commit) && c.log.contradicts(index, term)
	}
	for i := range m.Entries {
		if e := &m.Entries[i]; contradicts(e.Index, e.Term) || c.log.hasOtherContent(e) {
			return true
		}
		if m.Entries[i].Index > c.log.last {
			break // terms never decrease, so later entries prove nothing more
		}
	}
	return contradicts(m.Index, m.LogTerm)
}

// contradicts reports whether a log with the given term at index cannot contain this log's
// committed entries. Term 0 means unknown.
func (l *raftLog) contradicts(index, term uint64) bool {
	if index == 0 || term == 0 {
		return false
	}
	if index > l.commit {
		return term < l.term(l.commit)
	}
	if own := l.recalledTerm(index); own != 0 {
		return term != own
	}
	return term > l.baseTerm
}

// hasOtherContent reports whether the tail has a different entry with the index and term of e. Two
// histories can use the same term, because a reverted voter has forgotten its vote.
func (l *raftLog) hasOtherContent(e *Entry) bool {
	if e.Index < l.tailFirst || e.Index > l.last {
		return false
	}
	own := &l.tail[e.Index-l.tailFirst]
	return own.Term == e.Term && (own.Time != e.Time || !bytes.Equal(own.Data, e.Data))
}

// recalledTerm is like term, but also knows the entries that this process has compacted.
func (l *raftLog) recalledTerm(index uint64) uint64 {
	if index >= l.base {
		return l.term(index)
	}
	for _, run := range slices.Backward(l.compactedRuns) {
		if run.First <= index {
			return run.Term
		}
	}
	return 0
}

// keepTerms records the terms of entries that are being compacted.
func (l *raftLog) keepTerms(runs []TermRun) {
	all := append(l.compactedRuns, runs...)
	l.compactedRuns = slices.CompactFunc(all, func(a, b TermRun) bool { return a.Term == b.Term })
}
