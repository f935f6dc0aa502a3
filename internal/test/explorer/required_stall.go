package explorer

import (
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// requiredStall returns why no quorum may make progress, or "" if one may. The result depends on
// the disks, not on whether a core considers itself able to vote.
func (w *world) requiredStall() string {
	if leader := w.leader(); leader != nil {
		if hasQuorum(leader.conf(), func(m raft.Member) bool { return w.mayAcknowledge(leader, m) }) {
			return ""
		}
		return "stall after data loss"
	}
	switch {
	case w.electionPossible(w.initialized):
		return ""
	case w.damaged:
		return "stall after data loss"
	case w.electionPossible(func(*host) bool { return true }):
		return "stall for an uninitialized voter"
	}
	return ""
}

// initialized reports whether a host can prove that its data directory was not wiped.
func (w *world) initialized(h *host) bool {
	m, listed := h.conf().Member(h.id)
	if w.wiped(m) || !listed && h.disk.lost != nil { // a recovering member can replay an old removal
		return false
	}
	clusterIsNew := !slices.ContainsFunc(w.hosts, func(other *host) bool { return other.state.Last > 0 })
	return h.disk.voted || m.Incarnation == h.disk.incarnation || clusterIsNew && !w.damaged
}

// mayAcknowledge reports whether a voter can count toward the commits of a leader. An unrecorded
// voter must wait while a configuration is uncommitted. That excuses a stall only if the recorded
// voters were a quorum.
func (w *world) mayAcknowledge(leader *host, voter raft.Member) bool {
	recorded := func(m raft.Member) bool { return !m.Incarnation.IsZero() }
	if recorded(voter) {
		return !w.wiped(voter)
	}
	canRecord := leader.state.ConfigIndex <= leader.state.Commit
	return voter.ID == leader.id || canRecord || !hasQuorum(leader.conf(), recorded)
}

// electionPossible reports whether any host could win with the given voters, and then commit.
func (w *world) electionPossible(mayVote func(*host) bool) bool {
	return slices.ContainsFunc(w.hosts, func(candidate *host) bool {
		end := candidate.log.last().mark()
		supports := func(h *host) bool {
			return mayVote(h) && !end.Before(h.log.last().mark()) && !h.disk.lostMoreThan(end)
		}
		return candidate.mayBeVoter() && supports(candidate) &&
			hasQuorum(candidate.conf(), func(m raft.Member) bool { return !w.wiped(m) && supports(w.host(m.ID)) }) &&
			hasQuorum(candidate.conf(), func(m raft.Member) bool { return w.mayAcknowledge(candidate, m) })
	})
}

// mayBeVoter reports whether the host is a voter, or does not know that its removal is committed.
func (h *host) mayBeVoter() bool {
	if slices.Contains(h.conf().Voters(), h.id) {
		return true
	}
	index := h.state.ConfigIndex
	return index > h.state.Commit && slices.Contains(h.log[index-1].conf.Voters(), h.id)
}
