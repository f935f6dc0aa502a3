package quorum

import "cmp"

// Majority returns the quorum size, which guarantees that any two quorums intersect. For zero
// voters it returns 1, so that an empty configuration never reaches a quorum.
func Majority(voters int) int { return voters/2 + 1 }

// Reached returns the largest value v such that a majority of values are at least v. values must
// hold one element per voter, and is reordered. If values is empty, Reached returns the zero value.
func Reached[T cmp.Ordered](values []T) T {
	if len(values) == 0 {
		var none T
		return none
	}
	// Sort in descending order. This runs for every acknowledgement on a few values, so an inline
	// insertion sort avoids the cost of calling a comparison function.
	for i := 1; i < len(values); i++ {
		v := values[i]
		j := i
		for ; j > 0 && values[j-1] < v; j-- {
			values[j] = values[j-1]
		}
		values[j] = v
	}
	return values[Majority(len(values))-1]
}

// Outcome is the state of a vote.
type Outcome uint8

// Vote outcomes.
const (
	// Pending means that the vote is still undecided.
	Pending Outcome = iota
	// Won means that a majority has granted the vote.
	Won
	// Lost means that the remaining responses can no longer form a majority.
	Lost
)

// String returns the lower-case name of the outcome.
func (o Outcome) String() string {
	switch o {
	case Won:
		return "won"
	case Lost:
		return "lost"
	}
	return "pending"
}

// Decide returns the outcome of a vote, given the number of voters and of grants and rejections so
// far.
func Decide(voters, granted, rejected int) Outcome {
	switch {
	case granted >= Majority(voters):
		return Won
	case voters-rejected < Majority(voters):
		return Lost
	}
	return Pending
}
