package policy

import "github.com/coordd/coordd/pkg/raft"

// Probed returns the members through whose servers a node has to be reachable, and how many of them make a majority with it. A
// connection to the node's own server proves nothing: it stays up when the routes are cut. Without others there is no other way.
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

// Successor returns the member to which a leader without NATS hands over: one that may lead and says of itself that it reaches a
// majority, since a change to another one would help nobody. 0: none.
func Successor(members []raft.Member, self raft.MemberID, healthy func(*raft.Member) bool) raft.MemberID {
	for i := range members {
		if m := &members[i]; m.ID != self && !m.Learner && !m.Standby && healthy(m) {
			return m.ID
		}
	}
	return 0
}
