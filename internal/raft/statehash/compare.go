package statehash

import (
	"slices"

	"github.com/coordd/coordd/pkg/raft"
)

// Result is the outcome of comparing one member with the others. The values appear in the status
// and in a metric.
type Result string

// Results.
const (
	// Unknown means that too few members have a comparable hash.
	Unknown Result = ""
	// Agrees means that the member has the same hash as a majority of all voters.
	Agrees Result = "agrees"
	// Differs means that a majority of all voters have the same hash, and the member has another.
	Differs Result = "differs"
	// Disputed means that another member has a different hash, and no hash has a majority.
	Disputed Result = "disputed"
)

// Comparison is a Result with its evidence.
type Comparison struct {
	Result   Result
	Own      Hash            // the member's hash that was compared
	Majority []raft.MemberID // the voters that agree with each other, if they are a majority
}

// Compare compares one member with the others. histories may lack members. Learners are compared,
// but only voters form a majority.
func Compare(self raft.MemberID, members []raft.Member, histories map[raft.MemberID]History) Comparison {
	c := comparer{members: members, histories: histories}
	decided := c.withMajority(self)
	if decided.Result == Differs {
		return decided
	}
	for _, own := range histories[self] {
		if own.Index <= decided.Own.Index {
			break
		}
		if c.contradicted(own) {
			return Comparison{Result: Disputed, Own: own}
		}
	}
	return decided
}

// Successors returns the members to which a leader with this result must hand over.
func (c Comparison) Successors() []raft.MemberID {
	if c.Result != Differs {
		return nil
	}
	return c.Majority
}

type comparer struct {
	members   []raft.Member
	histories map[raft.MemberID]History
}

// withMajority compares a member at its newest position that has a majority.
func (c comparer) withMajority(id raft.MemberID) Comparison {
	for _, own := range c.histories[id] {
		sum, majority := c.majorityAt(own.Position)
		switch {
		case majority == nil:
		case sum == own.Sum:
			return Comparison{Result: Agrees, Own: own, Majority: majority}
		default:
			return Comparison{Result: Differs, Own: own, Majority: majority}
		}
	}
	return Comparison{}
}

// majorityAt returns the hash that a majority of all voters have at p, and those voters.
func (c comparer) majorityAt(p Position) (sum [32]byte, majority []raft.MemberID) {
	voters := raft.Configuration{Members: c.members}.Voters()
	groups := make(map[[32]byte][]raft.MemberID)
	for _, id := range voters {
		if sum, found := c.histories[id].at(p); found {
			groups[sum] = append(groups[sum], id)
		}
	}
	for _, id := range voters {
		if sum, _ := c.histories[id].at(p); len(groups[sum]) > len(voters)/2 {
			return sum, groups[sum]
		}
	}
	return sum, nil
}

// contradicted reports whether a member has another hash at the position of own. A member that is
// already known to differ casts no doubt on the others.
func (c comparer) contradicted(own Hash) bool {
	return slices.ContainsFunc(c.members, func(m raft.Member) bool {
		sum, found := c.histories[m.ID].at(own.Position)
		return found && sum != own.Sum && c.withMajority(m.ID).Result != Differs
	})
}
