package explorer

import "github.com/coordd/coordd/pkg/raft"

// checkVotes validates the votes among the messages that a core has just created.
func (w *world) checkVotes(h *host, messages []raft.Message) {
	for i := range messages {
		switch m := &messages[i]; {
		case m.Type == raft.MsgVote:
			w.term(m.Term).candidateLog[h.id] = raft.Mark{Last: m.Index, LastTerm: m.LogTerm}
		case m.Type == raft.MsgVoteResp && !m.Reject && m.Term > h.votedTerm: // otherwise a retry
			h.votedTerm = m.Term
			w.checkMayVote(h, m.To, w.term(m.Term).candidateLog[m.To])
		}
	}
}

// checkMayVote validates a vote for a candidate whose log has the given end.
func (w *world) checkMayVote(h *host, candidate raft.MemberID, end raft.Mark) {
	switch {
	case w.bound(h):
		failf("n%d supported candidate n%d %v before its promise expired", h.id, candidate, h.disk.promise.until-h.now)
	case h.disk.lostMoreThan(end):
		failf("n%d supported candidate n%d, which lacks entries that n%[1]d has lost", h.id, candidate)
	case h.disk.replacement && !h.recorded():
		failf("n%d supported candidate n%d from a wiped directory that no leader has admitted", h.id, candidate)
	}
}

// recordVote allows each directory one vote per term. A crash may revoke a vote until it is sent.
func (w *world) recordVote(h *host, m *raft.Message) {
	var candidate raft.MemberID
	switch {
	case m.Type == raft.MsgVote:
		candidate = m.From
	case m.Type == raft.MsgVoteResp && !m.Reject:
		candidate = m.To
	default:
		return
	}
	votes := w.term(m.Term).votes
	if earlier := votes[h.disk.incarnation]; earlier != 0 && earlier != candidate {
		failf("n%d voted for n%d and n%d in term %d, want one vote", h.id, earlier, candidate, m.Term)
	}
	votes[h.disk.incarnation] = candidate
}

func (w *world) checkRole(h *host, before raft.SoftState) {
	campaigns := func(role raft.Role) bool { return role == raft.PreCandidate || role == raft.Candidate }
	switch {
	case campaigns(h.state.Role) && !campaigns(before.Role):
		w.checkCandidate(h)
	case h.leads() && (before.Role != raft.Leader || before.Term != h.state.Term):
		w.checkNewLeader(h)
	}
}

// checkCandidate rejects the campaign of a member that could not serve as leader (rules 7, 8, 13).
func (w *world) checkCandidate(h *host) {
	w.checkMayVote(h, h.id, h.log.last().mark())
	if _, listed := h.conf().Member(h.id); !listed && h.state.ConfigIndex <= h.state.Commit {
		failf("n%d campaigned after it committed its removal", h.id)
	}
	if h.applied < h.installed || h.disk.base < h.installed {
		failf("n%d campaigned before its snapshot at index %d was durable and restored", h.id, h.installed)
	}
	for _, b := range h.writes {
		if age := h.now - b.started.local; b.MustWrite && age > h.cfg.ElectionTimeoutMax {
			failf("n%d campaigned with a write in flight for %v, want at most an election timeout", h.id, age)
		}
	}
}

// checkNewLeader requires election safety and leader completeness (dissertation, figure 3.2).
func (w *world) checkNewLeader(h *host) {
	w.count(h, "election")
	number := h.state.Term
	t := w.term(number)
	if t.leader != 0 {
		failf("n%d won term %d, which n%d had already won", h.id, number, t.leader)
	}
	t.leader = h.id
	if hard := h.disk.hard; hard.Term != number || hard.Vote != h.id {
		failf("n%d won term %d before its own vote was durable", h.id, number)
	}
	for _, e := range w.committed {
		if e.committedIn < number && !h.log.contains(e) {
			failf("n%d won term %d without the committed entry %v", h.id, number, e)
		}
	}
	w.lastLedTerm = max(w.lastLedTerm, number)
	for _, other := range w.hosts {
		w.checkLease(other)
	}
}

// checkUndisturbed requires that no candidate separates a member from its leader (rule 6).
func (w *world) checkUndisturbed(h *host, m *raft.Message, termBefore uint64) {
	mustKeepTerm := m.Type == raft.MsgPreVote || m.Type == raft.MsgVote && w.bound(h)
	if mustKeepTerm && h.state.Term != termBefore {
		failf("a %v request moved n%d to term %d, want it to stay in term %d", m.Type, h.id, h.state.Term, termBefore)
	}
}
