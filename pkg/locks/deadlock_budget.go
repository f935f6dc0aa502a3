package locks

import "math"

// freeSteps is the number of steps that a search may take although its budget is spent.
const freeSteps = 128

// SearchBudget limits the tickets and holds that the deadlock searches of several requests visit
// together. Short cycles are found even if the budget is spent.
//
// A search that cannot find a cycle matters only for the steps that it leaves to later searches. A
// long one therefore runs only when a later search needs the number, on a copy of the table.
type SearchBudget struct {
	// Steps is the initial budget. Acquire subtracts the visits, but may do so in a later call.
	Steps int

	deferred []func() // charges that are not subtracted yet, oldest first
}

// allowance returns the steps that the next search may take. A nil budget is unlimited.
func (b *SearchBudget) allowance() int {
	if b == nil {
		return math.MaxInt
	}
	deferred := b.deferred
	b.deferred = nil
	for _, charge := range deferred {
		charge()
	}
	return max(b.Steps, freeSteps)
}

// charge subtracts the steps of one search.
func (b *SearchBudget) charge(steps int) {
	switch {
	case b == nil:
	case len(b.deferred) > 0:
		b.deferred = append(b.deferred, func() { b.charge(steps) })
	default:
		b.Steps = min(b.Steps, b.allowance()-steps)
	}
}

// deferSearch charges the search for a request once the budget is needed.
func (t *Table) deferSearch(r Request) {
	b := r.SearchBudget
	if b == nil {
		return
	}
	before := t.Copy()
	before.index = &queueIndex{declared: t.index.declared.Copy(), sets: t.index.sets.Copy()}
	// The caller may reuse its slices.
	r.Keys = append([]string(nil), r.Keys...)
	r.Holding = append([]uint64(nil), r.Holding...)
	b.deferred = append(b.deferred, func() { before.searchCycle(&r) })
}
