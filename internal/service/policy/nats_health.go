package policy

import (
	"cmp"
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// Probed returns the voters whose NATS servers a node must probe, and the number of responses
// needed for a quorum. The connection to the node's own server stays up even when the routes are
// down, so that server is probed only if there are no other voters.
func Probed(members []raft.Member, self raft.MemberID) (others []raft.Member, need int) {
	voters := 0
	for i := range members {
		switch m := &members[i]; {
		case m.Learner:
			continue
		case m.ID == self:
			need--
		default:
			others = append(others, *m)
		}
		voters++
	}
	return others, need + voters/2 + 1
}

// Attempts lists the targets of a node's leader transfers, with the most recent one last.
type Attempts []raft.MemberID

// Add records a transfer.
func (a *Attempts) Add(to raft.MemberID) {
	*a = append(slices.DeleteFunc(*a, func(id raft.MemberID) bool { return id == to }), to)
}

// Order returns the members in the order in which Successor should consider them. Members that have
// all committed entries come first. Among equals the members take turns, because a member can report
// that it is healthy and still fail to lead.
func (a Attempts) Order(members []raft.Member, caughtUp func(raft.MemberID) bool) []raft.Member {
	rank := func(m raft.Member) int {
		position := slices.Index(a, m.ID)
		if !caughtUp(m.ID) {
			position += len(a) + 1
		}
		return position
	}
	return slices.SortedStableFunc(slices.Values(members), func(x, y raft.Member) int {
		return cmp.Compare(rank(x), rank(y))
	})
}

// Successor picks the transfer target for a leader that has lost NATS connectivity, or returns 0 if
// no member qualifies. The target must be eligible to lead and must report that it can reach a
// quorum; otherwise the transfer would not help.
func Successor(members []raft.Member, self raft.MemberID, healthy func(*raft.Member) bool) raft.MemberID {
	for i := range members {
		if m := &members[i]; m.ID != self && !m.Learner && !m.Standby && healthy(m) {
			return m.ID
		}
	}
	return 0
}
