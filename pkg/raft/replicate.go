package raft

import (
	"time"

	"github.com/coordd/coordd/pkg/raft/tracker"
)

// maxAppendEntries equals wire.MaxEntries, which a large MaxMessageBytes would otherwise exceed.
const maxAppendEntries = 1 << 16

// replicate sends a peer the entries that it lacks, up to the in-flight limit.
func (c *Core) replicate(p *peer) {
	pr := &p.pr
	if pr.Next <= c.log.base {
		c.sendSnapshot(p)
		c.sendCommit(p)
		return
	}
	for pr.CanSend(c.cfg.MaxInflightBytes) && pr.Next <= c.log.last {
		if pr.Next < c.log.tailFirst {
			// Read evicted entries from disk only after confirming that the peer needs them.
			if pr.State == tracker.Probe {
				c.sendAppend(p, nil, 0)
			} else {
				c.fetchFor(p)
			}
			return
		}
		end := min(c.log.last+1, pr.Next+maxAppendEntries)
		es, bytes := c.log.slice(pr.Next, end, min(c.cfg.MaxMessageBytes, pr.Room(c.cfg.MaxInflightBytes)))
		if pr.Inflight.Len() > 0 && pr.Inflight.Bytes()+bytes > c.cfg.MaxInflightBytes {
			break
		}
		c.sendAppend(p, es, bytes)
	}
	if p.sendEmptyAppend || (pr.State == tracker.Probe && !pr.Waiting) {
		c.sendAppend(p, nil, 0)
	}
	c.sendCommit(p)
}

// sendCommit sends the commit index to a peer that is waiting for it.
func (c *Core) sendCommit(p *peer) {
	if p.notifyCommit {
		p.notifyCommit = false
		if min(p.pr.Match, c.log.commit) > p.pr.Commit {
			c.sendHeartbeat(p)
		}
	}
}

func (c *Core) sendAppend(p *peer, es []Entry, bytes int) {
	p.sendEmptyAppend = false
	prev := p.pr.Next - 1
	c.send = append(c.send, Message{Type: MsgAppend, From: c.id, To: p.id, Term: c.hard.Term, Session: p.pr.Session,
		Index: prev, LogTerm: c.log.term(prev), Commit: c.log.commit, Entries: es})
	p.pr.Sent(prev+uint64(len(es)), bytes)
}

// fetchFor requests evicted entries from disk for a peer, with at most one request in flight.
func (c *Core) fetchFor(p *peer) {
	if p.pr.Fetching && p.pr.FetchLo == p.pr.Next {
		return
	}
	p.pr.Fetching = true
	p.pr.FetchLo = p.pr.Next
	c.fetches = append(c.fetches, FetchRequest{
		To:       p.id,
		Lo:       p.pr.Next,
		Hi:       min(c.log.tailFirst, p.pr.Next+maxAppendEntries),
		MaxBytes: c.cfg.MaxMessageBytes,
	})
}

// Fetched delivers the result of a FetchRequest: the entries starting at lo, or none if they could
// not be read. Entries that are no longer needed are dropped.
func (c *Core) Fetched(to MemberID, lo uint64, es []Entry, now time.Duration) {
	c.beginInput(now)
	defer c.finishInput()
	if to == c.id {
		c.fetchedToApply(lo, es)
		return
	}
	p := c.peer(to)
	if c.role != Leader || p == nil || !p.pr.Fetching || p.pr.FetchLo != lo {
		c.Stats.StaleFetches++
		return
	}
	p.pr.Fetching = false
	if len(es) == 0 {
		// Retry after the next heartbeat response, to avoid a busy loop.
		p.pr.ToProbe(p.pr.Next)
		p.pr.Waiting = true
		return
	}
	if p.pr.State != tracker.Replicate || p.pr.Next != lo || !c.matchesLog(lo, es) {
		c.Stats.StaleFetches++
		return
	}
	bytes := 0
	for i := range es {
		bytes += es[i].Size()
	}
	c.sendAppend(p, es, bytes)
}

// matchesLog checks fetched entries against the terms in the log, which may have changed since the
// fetch.
func (c *Core) matchesLog(lo uint64, es []Entry) bool {
	for i := range es {
		if es[i].Index != lo+uint64(i) || !c.log.matches(es[i].Index, es[i].Term) {
			return false
		}
	}
	return true
}

// onAppendResp handles a follower's acknowledgement or rejection of an append.
func onAppendResp(c *Core, p *peer, m *Message) {
	if !p.inSession(m) {
		c.Stats.Unexpected++
		return
	}
	p.pr.Answered(c.now)
	if m.Index > c.log.last {
		c.Stats.BadMessages++
		return
	}
	if !p.counts(m) {
		return
	}
	p.pr.Commit = max(p.pr.Commit, m.Commit)
	if m.Reject {
		c.handleRejection(p, m)
		return
	}
	if p.pr.Acked(m.Index) {
		p.advancedAt = c.now
		c.maybeCommit()
	}
	c.trimReplicated()
	c.advanceCatchup(p)
	if c.role == Leader && c.lead.transfer.to == p.id {
		c.sendTimeoutNow()
	}
}

// inSession reports whether m responds to a request of the peer's current session (rule 10). A
// rejection without an index responds to a request of an earlier term, whose session and round
// numbers this term uses again. Members up to release 0.5.0 echo both.
func (p *peer) inSession(m *Message) bool {
	rejectsTerm := m.Reject && m.Index == 0
	return m.Session == p.pr.Session && !rejectsTerm
}

// counts reports whether an acknowledgement comes from the data directory recorded in the
// configuration. Without this check, a wiped node could acknowledge entries on behalf of its
// previous incarnation.
func (p *peer) counts(m *Message) bool {
	return m.Incarnation == p.recorded
}

// handleRejection moves the peer's next index back to where the logs may match, skipping whole
// terms (rule 11).
func (c *Core) handleRejection(p *peer, m *Message) {
	pr := &p.pr
	if pr.State == tracker.Snapshot {
		c.Stats.Unexpected++ // stale rejection of an append sent before the snapshot
		return
	}
	hint, _ := c.log.mayMatch(min(m.Hint, m.Index), m.LogTerm)
	next := min(hint+1, m.Index)
	if pr.State == tracker.Replicate {
		if m.Index < pr.Match {
			c.Stats.Unexpected++ // superseded by a later acknowledgement
			return
		}
		// A rejection at the match index was either delayed or means that the peer lost its log.
		// Probe to determine which.
		pr.ToProbe(next)
		return
	}
	switch {
	case m.Index != pr.Next-1:
		c.Stats.Unexpected++ // stale rejection of an earlier probe
	case next > pr.Match:
		pr.ToProbe(next)
	case next > pr.Known:
		// The peer rejects an index that it acknowledged in this session. The two messages may have
		// been reordered.
		pr.Doubted(c.newSession())
	default:
		// The peer rejects an index that it acknowledged before this session, so it has lost the
		// end of its log. Committed entries remain committed.
		c.Stats.MatchLowered++
		pr.Lowered(next-1, c.newSession())
	}
}
