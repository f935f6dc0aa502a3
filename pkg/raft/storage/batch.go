package storage

import (
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
)

// Check verifies that the batch is a valid continuation of a log that holds the entries [first,
// last] and has the stored commit index commit. If Base is set, Check verifies that the batch may
// replace that log. base is the term of the entry at b.TruncateAfter and is ignored if Base is set.
// All errors wrap ErrBadBatch.
func (b *Batch) Check(first, last, commit, base uint64) error {
	switch {
	case b.Base != nil:
		if err := b.checkBase(commit); err != nil {
			return err
		}
		base = b.Base.LastTerm
	case b.TruncateAfter > last:
		return fmt.Errorf("%w: batch starts after index %d, but the log ends at %d", ErrBadBatch, b.TruncateAfter, last)
	case b.TruncateAfter+1 < first:
		return fmt.Errorf("%w: batch starts after index %d, but the log starts at %d", ErrBadBatch, b.TruncateAfter, first)
	case b.TruncateAfter < last && b.TruncateAfter < commit:
		return fmt.Errorf("%w: cannot truncate after index %d, below commit index %d", ErrBadBatch, b.TruncateAfter, commit)
	}
	term := base
	for i := range b.Entries {
		e := &b.Entries[i]
		if expected := b.TruncateAfter + 1 + uint64(i); e.Index != expected {
			return fmt.Errorf("%w: got entry %d, want %d", ErrBadBatch, e.Index, expected)
		}
		if e.Term < term {
			return fmt.Errorf("%w: entry %d has term %d, lower than the preceding term %d", ErrBadBatch, e.Index, e.Term, term)
		}
		term = e.Term
	}
	if b.HardState.Term < term {
		return fmt.Errorf("%w: hard state term %d is lower than entry term %d", ErrBadBatch, b.HardState.Term, term)
	}
	return nil
}

// checkBase verifies that the snapshot is non-empty and covers all committed entries, so that it
// can safely replace the log.
func (b *Batch) checkBase(commit uint64) error {
	switch {
	case b.Base.Last == 0 || b.Base.LastTerm == 0:
		return fmt.Errorf("%w: invalid base at index %d, term %d", ErrBadBatch, b.Base.Last, b.Base.LastTerm)
	case b.TruncateAfter != b.Base.Last:
		return fmt.Errorf("%w: batch starts after index %d, but its base is %d", ErrBadBatch, b.TruncateAfter, b.Base.Last)
	case b.Base.Last < commit:
		return fmt.Errorf("%w: base %d is below commit index %d", ErrBadBatch, b.Base.Last, commit)
	}
	return nil
}

// CheckCompact verifies that a log that ends at last may be compacted up to index. The last entry
// must remain, because the next leader resumes the cluster time from it. All errors wrap
// ErrBadBatch.
func CheckCompact(index, last, commit uint64) error {
	switch {
	case index > commit:
		return fmt.Errorf("%w: cannot compact up to index %d, above commit index %d", ErrBadBatch, index, commit)
	case index >= last:
		return fmt.Errorf("%w: cannot compact up to index %d: last entry %d must be kept", ErrBadBatch, index, last)
	}
	return nil
}

// CheckHardState verifies that next may replace prev. It rejects a lower term and a changed vote
// within a term.
func CheckHardState(prev, next raft.HardState) error {
	switch {
	case next.Term < prev.Term:
		return fmt.Errorf("%w: term decreased from %d to %d", ErrBadBatch, prev.Term, next.Term)
	case next.Term == prev.Term && prev.Vote != 0 && next.Vote != prev.Vote:
		return fmt.Errorf("%w: cannot vote for %s in term %d: already voted for %s",
			ErrBadBatch, next.Vote, next.Term, prev.Vote)
	}
	return nil
}
