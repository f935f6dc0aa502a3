package raft

import (
	"fmt"
	"slices"
	"sort"
)

// raftLog is the core's view of the log: the terms of all entries, the most recent entries, and the
// progress of persisting, committing and applying them. It maintains these invariants:
//
//	base ≤ snapshot index
//	base ≤ applying ≤ commit ≤ last
//	applied ≤ applying
//	durable ≤ submitted ≤ last
//	base < tailFirst ≤ last + 1
//
// Entries at or below base are compacted. They are committed, so they match the log of every future
// leader.
//
// Batches, messages and Output.Apply share slices of tail, so entries are never modified in place.
// Truncation limits the capacity of tail, which forces the next append to allocate.
type raftLog struct {
	base     uint64 // index before the first entry
	baseTerm uint64
	last     uint64
	lastTerm uint64
	runs     []TermRun // terms of the entries after base; ascending by First and Term
	// compactedRuns holds the terms of the entries that this process has compacted.
	compactedRuns []TermRun

	tail      []Entry
	tailFirst uint64 // index of tail[0], or last + 1 if tail is empty
	tailBytes int
	// evictedBytes is the size of the evicted entries that the array behind tail still references.
	evictedBytes int

	submitted uint64 // last index passed to storage in a batch
	durable   uint64 // last index known to be durable and not truncated since

	commit   uint64
	applying uint64 // last index returned in Output.Apply
	applied  uint64
	// inferredCommit is the commit index at startup if only the restored state proved it, or 0.
	inferredCommit uint64
}

// restoreLog builds the log from the state loaded from storage.
func restoreLog(r *Restored) (raftLog, error) {
	l := raftLog{base: r.Base.Last, baseTerm: r.Base.LastTerm, last: r.Last, lastTerm: r.LastTerm, submitted: r.Last,
		durable: r.Last, tailFirst: r.Last + 1}
	if err := checkBase(r); err != nil {
		return l, err
	}
	if r.Last == l.base {
		if len(r.Tail) > 0 || len(r.Runs) > 0 || r.LastTerm != l.baseTerm {
			return l, fmt.Errorf("empty log has a tail, a term run, or a last term %d that differs from its base term",
				r.LastTerm)
		}
	} else if err := l.restoreEntries(r); err != nil {
		return l, err
	}
	if r.HardState.Commit > r.Last && r.Recovering == nil {
		return l, fmt.Errorf("commit index %d exceeds last index %d", r.HardState.Commit, r.Last)
	}
	applied := r.Applied
	if s := r.Snapshot; s != nil {
		applied = max(applied, s.Index)
	}
	if applied > r.Last {
		return l, fmt.Errorf("applied index %d exceeds last index %d", applied, r.Last)
	}
	l.commit = max(min(r.HardState.Commit, r.Last), applied)
	l.applied = applied
	l.applying = applied
	if applied > max(r.HardState.Commit, l.base) {
		l.inferredCommit = applied
	}
	return l, nil
}

// checkBase verifies that a log that does not start at index 1 is preceded by a snapshot.
func checkBase(r *Restored) error {
	switch s := r.Snapshot; {
	case (r.Base.Last == 0) != (r.Base.LastTerm == 0):
		return fmt.Errorf("invalid log base: index %d, term %d", r.Base.Last, r.Base.LastTerm)
	case r.Last < r.Base.Last:
		return fmt.Errorf("last index %d is below base index %d", r.Last, r.Base.Last)
	case r.Last > r.Base.Last && r.First != r.Base.Last+1:
		return fmt.Errorf("first index %d does not follow base index %d", r.First, r.Base.Last)
	case s == nil && r.Base.Last > 0:
		return fmt.Errorf("log is compacted up to index %d, but no snapshot exists", r.Base.Last)
	case s != nil && (s.Index < r.Base.Last || s.Index > r.Last):
		return fmt.Errorf("snapshot index %d is outside the log range %d to %d", s.Index, r.Base.Last, r.Last)
	}
	return nil
}

func (l *raftLog) restoreEntries(r *Restored) error {
	if n := len(r.Tail); n == 0 || r.Tail[n-1].Index != r.Last || r.Tail[n-1].Term != r.LastTerm {
		return fmt.Errorf("tail does not end with the last entry (index %d, term %d)", r.Last, r.LastTerm)
	}
	l.runs = slices.Clone(r.Runs)
	l.tail = slices.Clone(r.Tail)
	l.tailFirst = l.tail[0].Index
	if len(l.runs) == 0 && l.tailFirst == l.base+1 {
		for i := range l.tail {
			l.recordTerm(l.tail[i].Index, l.tail[i].Term)
		}
	}
	if len(l.runs) == 0 || l.runs[0].First != l.base+1 || l.runs[0].Term < l.baseTerm ||
		l.runs[len(l.runs)-1].Term != r.LastTerm || l.runs[len(l.runs)-1].First > r.Last {
		return fmt.Errorf("term runs %v do not cover the log range %d to %d", l.runs, l.base+1, r.Last)
	}
	for i := 1; i < len(l.runs); i++ {
		if l.runs[i].First <= l.runs[i-1].First || l.runs[i].Term <= l.runs[i-1].Term {
			return fmt.Errorf("term runs %v are not ascending", l.runs)
		}
	}
	for i := range l.tail {
		e := &l.tail[i]
		if e.Index != l.tailFirst+uint64(i) || e.Index <= l.base || e.Term != l.term(e.Index) {
			return fmt.Errorf("tail entry has index %d and term %d, want index %d and term %d", e.Index, e.Term,
				l.tailFirst+uint64(i), l.term(l.tailFirst+uint64(i)))
		}
		l.tailBytes += e.Size()
	}
	if s := r.Snapshot; s != nil && l.term(s.Index) != s.Term {
		return fmt.Errorf("snapshot at index %d has term %d, but the log entry has term %d", s.Index, s.Term, l.term(s.Index))
	}
	return nil
}

// term returns the term of the entry at index, or 0 if index is above last or below base.
func (l *raftLog) term(index uint64) uint64 {
	switch {
	case index == l.last:
		return l.lastTerm
	case index == l.base:
		return l.baseTerm
	case index < l.base || index > l.last:
		return 0
	}
	n := len(l.runs)
	// Fast path: the index is almost always in the last run.
	if l.runs[n-1].First <= index {
		return l.runs[n-1].Term
	}
	i := sort.Search(n, func(i int) bool { return l.runs[i].First > index })
	return l.runs[i-1].Term
}

// matches reports whether the entry at index is known to have the given term. Index 0 matches term 0.
func (l *raftLog) matches(index, term uint64) bool {
	return index >= l.base && index <= l.last && l.term(index) == term
}

// upToDate reports whether a log that ends at (index, term) is at least as up-to-date as this log.
// Terms are compared first, then indexes (dissertation, section 3.6.1; rule 5).
func (l *raftLog) upToDate(index, term uint64) bool {
	return term > l.lastTerm || (term == l.lastTerm && index >= l.last)
}

// mayMatch returns the index and term of the last entry at or below upTo whose term is at most
// term. Because terms never decrease, later entries cannot match a log whose entry at upTo has the
// given term, so whole terms are skipped (rule 11). The search stops at base, because base matches
// every leader's log and earlier terms are unknown.
func (l *raftLog) mayMatch(upTo, term uint64) (index, termAt uint64) {
	index = min(upTo, l.last)
	for i := len(l.runs) - 1; i >= 0 && index > l.base; i-- {
		if l.runs[i].First > index {
			continue
		}
		if l.runs[i].Term <= term {
			return index, l.runs[i].Term
		}
		index = l.runs[i].First - 1
	}
	return index, l.term(index)
}

func (l *raftLog) recordTerm(index, term uint64) {
	if n := len(l.runs); n == 0 || l.runs[n-1].Term != term {
		l.runs = append(l.runs, TermRun{First: index, Term: term})
	}
}

// append adds entries to the end of the log.
func (l *raftLog) append(es ...Entry) {
	for i := range es {
		e := &es[i]
		if e.Index != l.last+1 || e.Term < l.lastTerm {
			panicInvariant("cannot append index %d, term %d after index %d, term %d", e.Index, e.Term, l.last, l.lastTerm)
		}
		l.recordTerm(e.Index, e.Term)
		l.last = e.Index
		l.lastTerm = e.Term
		l.tailBytes += e.Size()
	}
	if need := len(l.tail) + len(es); need > cap(l.tail) {
		l.reallocate(need)
	}
	l.tail = append(l.tail, es...)
}

// reallocate moves the tail to a new array for at least need entries. The extra 50% keeps
// reallocations rare, because trimming the front of the tail reduces its capacity.
func (l *raftLog) reallocate(need int) {
	l.tail = append(make([]Entry, 0, need+need/2), l.tail...)
	l.evictedBytes = 0
}

// truncate removes the entries after the given index. Slices returned earlier are not modified.
func (l *raftLog) truncate(after uint64) {
	if after < l.commit {
		panicInvariant("cannot truncate after index %d, below commit index %d", after, l.commit)
	}
	if after >= l.last {
		return
	}
	lastTerm := l.term(after)
	keep := 0
	if after >= l.tailFirst {
		keep = int(after - l.tailFirst + 1)
	} else {
		l.tailFirst = after + 1
	}
	for i := keep; i < len(l.tail); i++ {
		l.tailBytes -= l.tail[i].Size()
	}
	l.tail = l.tail[:keep:keep]
	for n := len(l.runs); n > 0 && l.runs[n-1].First > after; n-- {
		l.runs = l.runs[:n-1]
	}
	l.last = after
	l.lastTerm = lastTerm
	l.submitted = min(l.submitted, after)
	l.durable = min(l.durable, after)
}

// compact discards the entries up to and including to. The last entry is never discarded.
func (l *raftLog) compact(to uint64) {
	if to <= l.base || to >= l.last {
		return
	}
	l.baseTerm = l.term(to)
	l.base = to
	n := 0
	for n+1 < len(l.runs) && l.runs[n+1].First <= to+1 {
		n++
	}
	l.keepTerms(l.runs[:n+1])
	l.runs = slices.Clone(l.runs[n:])
	l.runs[0].First = to + 1
	if l.tailFirst <= to {
		l.evict(int(to+1-l.tailFirst), l.bytesBetween(0, to))
	}
}

// restart discards the whole log and restarts it after the snapshot.
func (l *raftLog) restart(m *SnapshotMeta) {
	*l = raftLog{base: m.Index, baseTerm: m.Term, last: m.Index, lastTerm: m.Term, tailFirst: m.Index + 1,
		submitted: m.Index, commit: m.Index, applying: m.Index, applied: l.applied}
}

// slice returns in-memory entries in [lo, hi) and their size. It returns as many entries as fit in
// maxBytes, but at least one. It returns nil if lo is not in memory or the range is empty.
func (l *raftLog) slice(lo, hi uint64, maxBytes int) ([]Entry, int) {
	hi = min(hi, l.last+1)
	if lo < l.tailFirst || lo >= hi {
		return nil, 0
	}
	from := int(lo - l.tailFirst)
	end, limit := from, int(hi-l.tailFirst)
	bytes := 0
	for end < limit {
		n := l.tail[end].Size()
		if end > from && bytes+n > maxBytes {
			break
		}
		bytes += n
		end++
	}
	return l.tail[from:end:end], bytes
}

// lastEntry returns the last entry, which is always in memory, or nil if the log has no entries
// after base.
func (l *raftLog) lastEntry() *Entry {
	if len(l.tail) == 0 {
		return nil
	}
	return &l.tail[len(l.tail)-1]
}

// bytesBetween returns the size of the in-memory entries in (lo, hi].
func (l *raftLog) bytesBetween(lo, hi uint64) int {
	sum := 0
	for i := max(lo+1, l.tailFirst); i <= min(hi, l.last); i++ {
		sum += l.tail[i-l.tailFirst].Size()
	}
	return sum
}

// trim evicts entries from the front of the tail until it fits in maxBytes. It keeps the last
// committed entry and all entries that are not yet applied or not yet durable.
func (l *raftLog) trim(maxBytes int) { l.trimUpTo(l.last, maxBytes) }

// trimUpTo is like trim, but also keeps the entries after index upTo.
func (l *raftLog) trimUpTo(upTo uint64, maxBytes int) {
	n, bytes := 0, 0
	limit := min(l.applied, l.durable, upTo)
	for l.tailBytes-bytes > maxBytes && n < len(l.tail)-1 && l.tail[n].Index <= limit && l.tail[n].Index < l.commit {
		bytes += l.tail[n].Size()
		n++
	}
	l.evict(n, bytes)
}

// evict removes the first n entries, whose total size is bytes, from the tail.
func (l *raftLog) evict(n, bytes int) {
	l.tail = l.tail[n:]
	l.tailFirst += uint64(n)
	l.tailBytes -= bytes
	// Other goroutines may still read the evicted entries, so only a new array can free them. After
	// a large eviction, an idle log would wait too long for append to allocate that array.
	l.evictedBytes += bytes
	if l.evictedBytes > max(l.tailBytes, minShortTailBytes) {
		l.reallocate(len(l.tail))
	}
}
