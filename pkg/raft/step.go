package raft

import "time"

// handler handles one message type in one role. The message has passed admit, so it is well formed
// and from the current term (for votes, the requested term). p is the sender. It is nil only if the
// sender is a leader or candidate that is not yet in this member's configuration.
type handler func(c *Core, p *peer, m *Message)

const numRoles = int(Learner) + 1

// handlers is the dispatch table, indexed by role and message type. A message without a handler is
// stale, and is counted as unexpected.
var handlers = [numRoles][numMessageTypes]handler{
	Follower:     passiveHandlers(onTimeoutNow),
	Standby:      passiveHandlers(nil),
	Learner:      passiveHandlers(nil),
	PreCandidate: campaignHandlers(MsgPreVoteResp, onPreVoteResp),
	Candidate:    campaignHandlers(MsgVoteResp, onVoteResp),
	Leader: {
		MsgPreVote:       onPreVote,
		MsgVote:          onVote,
		MsgAppendResp:    onAppendResp,
		MsgHeartbeatResp: onHeartbeatResp,
		MsgReadIndex:     onReadIndex,
		MsgHello:         onHello,
	},
}

func passiveHandlers(timeoutNow handler) [numMessageTypes]handler {
	return [numMessageTypes]handler{
		MsgPreVote:       onPreVote,
		MsgVote:          onVote,
		MsgAppend:        onAppend,
		MsgHeartbeat:     onHeartbeat,
		MsgTimeoutNow:    timeoutNow,
		MsgReadIndex:     rejectReadIndex,
		MsgReadIndexResp: onReadIndexResp,
		MsgHello:         onHello,
		MsgHelloResp:     onHelloResp,
		MsgSnapshot:      onSnapshot,
	}
}

// campaignHandlers returns the handlers for a candidate or pre-candidate. Both yield to a leader in
// the same term.
func campaignHandlers(response MessageType, h handler) [numMessageTypes]handler {
	t := passiveHandlers(nil)
	t[response] = h
	t[MsgReadIndexResp] = nil
	return t
}

// Step processes one message. It never fails: an invalid message is dropped and counted in Stats.
func (c *Core) Step(m Message, now time.Duration) {
	c.beginInput(now)
	if p, ok := c.admit(&m); ok && c.admitHistory(&m) {
		if h := handlers[c.role][m.Type]; h != nil {
			h(c, p, &m)
		} else {
			c.Stats.Unexpected++
		}
	}
	c.finishInput()
}

// admit decides whether a message is passed to its handler. It adopts newer terms, and sends a
// rejection for dropped requests that require a response (rule 6).
func (c *Core) admit(m *Message) (*peer, bool) {
	if !c.wellFormed(m) {
		c.Stats.BadMessages++
		return nil, false
	}
	p := c.peer(m.From)
	wrongIncarnation := p != nil && !c.sameIncarnation(p, m.Incarnation)
	if wrongIncarnation {
		p = nil // the sender's incarnation does not match the member record
	}
	switch {
	case p != nil:
	case m.Term < c.hard.Term && isRequest(m.Type):
		// The sender was removed or is not known yet. The rejection below informs it of the newer
		// term.
	case m.Type == MsgAppend || m.Type == MsgHeartbeat || m.Type == MsgSnapshot ||
		m.Type == MsgPreVote || m.Type == MsgVote:
		// The sender is a leader or candidate that is missing from the local configuration, or is
		// still listed with its former data directory. The sender's configuration takes precedence
		// (dissertation, section 4.1), because a member that was offline while the others were
		// replaced may hold the deciding vote. This is safe because a wiped node never campaigns or
		// becomes leader.
	case m.From == c.leader && m.Term == c.hard.Term:
		// The sender is the leader, and the local log already contains its removal.
	case wrongIncarnation:
		c.Stats.WrongIncarnation++
		return nil, false
	default:
		c.Stats.UnknownMember++
		return nil, false
	}
	m.Transfer = m.Transfer && c.transferOverridesPromise(m)
	switch {
	case m.Type == MsgHello || m.Type == MsgHelloResp:
		return p, true // hello messages have no term
	case m.Term > c.hard.Term:
		return p, c.admitNewer(m)
	case m.Term < c.hard.Term:
		return p, c.admitOlder(m)
	}
	return p, true
}

// isRequest reports whether a message of type t gets a response even if its term is stale.
func isRequest(t MessageType) bool {
	switch t {
	case MsgPreVote, MsgVote, MsgAppend, MsgHeartbeat, MsgReadIndex, MsgSnapshot:
		return true
	}
	return false
}

func (c *Core) admitNewer(m *Message) bool {
	switch m.Type {
	case MsgPreVote:
		return true // a pre-vote carries a term that has not started yet
	case MsgPreVoteResp:
		if !m.Reject {
			return true // a grant echoes the requested term
		}
		c.becomeFollower(m.Term, 0)
		return false
	case MsgVote:
		if c.sticky(m) {
			c.rejectRequest(m, MsgVoteResp)
			c.Stats.StickyRefusals++
			return false
		}
		c.becomeFollower(m.Term, 0)
		return true
	case MsgAppend, MsgHeartbeat, MsgSnapshot:
		c.becomeFollower(m.Term, m.From)
		return true
	case MsgTimeoutNow:
		// Only the leader of this member's current term may send MsgTimeoutNow.
		c.Stats.Unexpected++
		return false
	}
	// Any other message with a higher term ends this member's term. A read index request is then
	// rejected in the new term.
	c.becomeFollower(m.Term, 0)
	return m.Type == MsgReadIndex
}

func (c *Core) admitOlder(m *Message) bool {
	switch m.Type {
	case MsgPreVote:
		c.rejectRequest(m, MsgPreVoteResp)
	case MsgVote:
		c.rejectRequest(m, MsgVoteResp)
	case MsgAppend, MsgSnapshot:
		c.rejectRequest(m, MsgAppendResp)
	case MsgHeartbeat:
		c.rejectRequest(m, MsgHeartbeatResp)
	case MsgReadIndex:
		c.rejectRequest(m, MsgReadIndexResp)
	case MsgPreVoteResp:
		return m.Reject // a rejection carries the voter's term
	default:
		c.Stats.StaleTerm++
	}
	return false
}

// rejectRequest sends a rejection with this member's term. The response does not depend on durable
// state, so it is sent immediately. It has no session, because the request may be from another term.
func (c *Core) rejectRequest(m *Message, t MessageType) {
	c.send = append(c.send, Message{Type: t, From: c.id, To: m.From, Term: c.hard.Term, Reject: true, Round: m.Round})
}

// maxPosition is the largest accepted term or index. The limit prevents overflow.
const maxPosition = 1 << 62

// wellFormed performs the validity checks that apply to messages from any sender.
func (c *Core) wellFormed(m *Message) bool {
	misaddressed := m.From == 0 || m.From == c.id || m.To != c.id
	if !m.Type.Valid() || misaddressed || m.Term > maxPosition || m.Index > maxPosition {
		return false
	}
	if m.Type == MsgHello || m.Type == MsgHelloResp {
		return true
	}
	switch m.Type {
	case MsgPreVoteResp, MsgVoteResp: // a rejection may come from a member at term 0
	default:
		if m.Term == 0 {
			return false
		}
	}
	switch m.Type {
	case MsgAppend:
		if m.LogTerm > m.Term || (m.Index == 0) != (m.LogTerm == 0) {
			return false
		}
		term := m.LogTerm
		for i := range m.Entries {
			e := &m.Entries[i]
			if e.Index != m.Index+1+uint64(i) || e.Term < term || e.Term == 0 || e.Term > m.Term {
				return false
			}
			term = e.Term
		}
	case MsgHeartbeat:
		return m.LogTerm <= m.Term
	case MsgSnapshot:
		return m.Snapshot != nil && m.Snapshot.wellFormed(m.Term)
	case MsgVote, MsgPreVote:
		return m.LogTerm < m.Term && (m.Index == 0) == (m.LogTerm == 0)
	}
	return true
}

// sameIncarnation checks a sender's incarnation against the recorded one. If none is recorded yet,
// the most recently seen incarnation is accepted, and all state from the previous one is discarded.
func (c *Core) sameIncarnation(p *peer, in Incarnation) bool {
	if !p.recorded.IsZero() {
		return in == p.recorded
	}
	if f := p.member.Former; !f.IsZero() && in == f {
		return false
	}
	if in.IsZero() || in == p.seenIncarnation {
		return true
	}
	if !p.seenIncarnation.IsZero() {
		p.vote = votePending
		p.logEmpty = false
		p.hasLog = false
		if c.role == Leader {
			p.pr.Reset(c.log.last, c.newSession(), c.now)
		}
	}
	p.seenIncarnation = in
	if c.role == Leader {
		c.lead.unrecorded = true
	}
	return true
}
