package sim

import "github.com/coordd/coordd/pkg/raft"

// voteRequest is the latest vote request that a node received from a candidate.
type voteRequest struct {
	term uint64
	end  raft.Mark // the candidate's last log position
}

// session is the latest replication session that a leader used for a peer.
type session struct {
	term, number uint64
	listed       uint64 // index of the configuration that added the peer
}

// checkPromise checks that the state a message depends on is durable when the message is sent.
func (n *node) checkPromise(m *raft.Message) {
	d, w := &n.disk, n.w
	switch m.Type {
	case raft.MsgPreVote:
		n.checkCampaign()
	case raft.MsgVote:
		n.checkCampaign()
		if d.hard.Term < m.Term || (d.hard.Term == m.Term && d.hard.Vote != n.id) {
			w.fail("node %d requests votes in term %d before its own vote is durable", n.id, m.Term)
		}
	case raft.MsgVoteResp:
		if !m.Reject && (d.hard.Term < m.Term || (d.hard.Term == m.Term && d.hard.Vote != m.To)) {
			w.fail("node %d grants its vote of term %d to %d before that is durable", n.id, m.Term, m.To)
		}
		if request := n.voteRequests[m.To]; !m.Reject && d.mark != nil && !d.unaware && request.term == m.Term && request.end.Before(*d.mark) {
			w.fail("node %d, which lost entries up to %v, votes in term %d for %d with a log up to %v", n.id, *d.mark, m.Term, m.To, request.end)
		}
	case raft.MsgAppend, raft.MsgHeartbeat, raft.MsgSnapshot:
		n.checkSession(m)
	case raft.MsgAppendResp:
		if m.Reject || d.hard.Term > m.Term {
			break
		}
		at, known := d.segment.at(m.Index)
		wrong := false
		if known && m.Index <= uint64(len(w.oracle.committed)) {
			// Entries committed up to that term are in that leader's log, so they must match here.
			c := &w.oracle.committed[m.Index-1]
			wrong = c.in <= m.Term && c.ref != at
		}
		if d.segment.last() < m.Index || wrong {
			w.fail("node %d acknowledges %d in term %d; its durable log ends at %v", n.id, m.Index, m.Term, d.end())
		}
	}
	if m.Promise > d.hard.Promise {
		w.fail("node %d promises to wait %v in %s; its durable promise is %v", n.id, m.Promise, m.Type, d.hard.Promise)
	}
}

// checkCampaign checks that a candidate has installed the snapshot that its log continues from, in
// both storage and the state machine (rule 8). A vote request may be delayed by a full disk until
// the candidate has become a follower; such a request is harmless.
func (n *node) checkCampaign() {
	if n.log.base == 0 || n.soft.Role != raft.PreCandidate && n.soft.Role != raft.Candidate {
		return
	}
	if s := n.disk.snap; s == nil || s.meta.Index < n.log.base || n.machine.applied < n.log.base {
		n.w.fail("node %d campaigns before installing its snapshot at %d; its applied index is %d", n.id, n.log.base, n.machine.applied)
	}
}

// checkSession checks that a member that was removed and re-added gets a new replication session
// (rule 10).
func (n *node) checkSession(m *raft.Message) {
	was, now := n.sessions[m.To], session{m.Term, m.Session, n.inEffect().listed[m.To]}
	if now.listed == 0 && was.listed != 0 {
		return // the member is being removed
	}
	if was.term == now.term && was.number == now.number && was.listed != now.listed {
		n.w.fail("node %d uses session %d of term %d for member %d, both when added at %d and when re-added at %d", n.id, now.number, now.term, m.To, was.listed, now.listed)
	}
	n.sessions[m.To] = now
}
