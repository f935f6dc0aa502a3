package pipeline

import (
	"github.com/coordd/coordd/pkg/raft"
)

// Proposal is a proposal that the core has appended as entry (Index, Term). Another leader may
// still overwrite that entry. Value is the caller's data for completing the proposal.
type Proposal[T any] struct {
	Index, Term uint64
	Value       T
}

// Proposals holds a leader's pending proposals in index order. A queue suffices instead of a map,
// because the core assigns contiguous indexes and truncates only as a follower, after all pending
// proposals have failed.
type Proposals[T any] struct {
	items []Proposal[T]
	head  int
}

// Len returns the number of pending proposals.
func (q *Proposals[T]) Len() int { return len(q.items) - q.head }

// Push adds a proposal. Its index must be higher than that of all pending proposals.
func (q *Proposals[T]) Push(p Proposal[T]) { q.items = append(q.items, p) }

// Match removes the proposals that are resolved by es, a contiguous run of committed entries, and
// returns the committed proposals in order. It calls lost for each proposal that was overwritten by
// an entry from another term.
func (q *Proposals[T]) Match(es []raft.Entry, lost func(T)) []Proposal[T] {
	if q.Len() == 0 || len(es) == 0 {
		return nil
	}
	first, last := es[0].Index, es[len(es)-1].Index
	popped := q.popTo(last, nil)
	matched := popped[:0]
	for _, p := range popped {
		if p.Index >= first && es[p.Index-first].Term == p.Term {
			matched = append(matched, p)
		} else {
			lost(p.Value)
		}
	}
	return matched
}

// Lose removes the proposals from terms that this member no longer leads, according to s, and calls
// lost for each. Their outcome is unknown.
func (q *Proposals[T]) Lose(s *raft.SoftState, lost func(T)) {
	if q.Len() == 0 {
		return
	}
	var over []Proposal[T]
	if s.Role == raft.Leader {
		over = q.popBefore(s.Term, nil)
	} else {
		over = q.popTo(^uint64(0), nil)
	}
	for _, p := range over {
		lost(p.Value)
	}
}

// TakeAll removes and returns all pending proposals.
func (q *Proposals[T]) TakeAll() []Proposal[T] { return q.popTo(^uint64(0), nil) }

// Decided reports whether e resolves the first proposal in waiting, and returns the remaining
// proposals. waiting must be a result of Match.
func Decided[T any](e *raft.Entry, waiting []Proposal[T]) (rest []Proposal[T], is bool) {
	if len(waiting) > 0 && waiting[0].Index == e.Index {
		return waiting[1:], true
	}
	return waiting, false
}

// popTo removes the proposals up to index and appends them to into.
func (q *Proposals[T]) popTo(index uint64, into []Proposal[T]) []Proposal[T] {
	from := q.head
	for q.head < len(q.items) && q.items[q.head].Index <= index {
		q.head++
	}
	into = append(into, q.items[from:q.head]...)
	clear(q.items[from:q.head])
	switch {
	case q.head == len(q.items):
		q.items = q.items[:0]
		q.head = 0
	case q.head > 1024 && q.head > len(q.items)/2:
		left := copy(q.items, q.items[q.head:])
		clear(q.items[left:])
		q.items = q.items[:left]
		q.head = 0
	}
	return into
}

// popBefore removes the proposals from terms before term and appends them to into. Terms never
// decrease along the queue.
func (q *Proposals[T]) popBefore(term uint64, into []Proposal[T]) []Proposal[T] {
	last := uint64(0)
	for i := q.head; i < len(q.items) && q.items[i].Term < term; i++ {
		last = q.items[i].Index
	}
	if last == 0 {
		return into
	}
	return q.popTo(last, into)
}
