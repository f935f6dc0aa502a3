package pipeline

import (
	"fmt"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Joined is a single durable write that merges several batches, along with the actions to take
// after it. The write has the same result as writing the batches in sequence. A crash during the
// write is equivalent to a crash before the first batch, and every message in Send was valid at the
// end of its own batch.
type Joined struct {
	Write storage.Batch
	Any   bool // false if nothing needs to be written
	Bytes int  // size of Write.Entries
	// Send holds the messages to send, in order, once Write and all earlier writes are durable.
	Send []raft.Message
	// Seq, Term and Last are the arguments for Core.AppendDone, taken from the last batch. Seq is 0
	// if the write contains no batch.
	Seq, Term, Last uint64
	Probed          bool // the write includes a probe

	owned bool // Write.Entries is a private copy, not shared with the core
}

// add merges b into the write. A gap between batches is an error, because it would corrupt the log.
// A batch that replaces the log with a snapshot must be the first of its write.
func (j *Joined) add(b *raft.AppendBatch) error {
	w := &j.Write
	switch {
	case b.Snapshot != nil && j.Any:
		return fmt.Errorf("batch %d has a snapshot but is not first in its write: %w", b.Seq, ErrGap)
	case w.Base != nil && b.TruncateAfter < w.TruncateAfter:
		return fmt.Errorf("batch %d starts after index %d, before the snapshot at index %d: %w",
			b.Seq, b.TruncateAfter, w.TruncateAfter, ErrGap)
	case !j.Any || b.TruncateAfter < w.TruncateAfter:
		j.Any = true
		j.owned = false
		j.Bytes = EntriesBytes(b.Entries)
		j.Write = storage.Batch{HardState: b.HardState, TruncateAfter: b.TruncateAfter, Entries: b.Entries}
		if m := b.Snapshot; m != nil {
			base := m.Mark()
			j.Write.Base = &base
			j.Write.ClusterID = m.Config.ClusterID
		}
		return nil
	}
	keep := b.TruncateAfter - w.TruncateAfter
	if keep > uint64(len(w.Entries)) {
		return fmt.Errorf("batch %d starts after index %d, but the previous batches end at index %d: %w",
			b.Seq, b.TruncateAfter, w.TruncateAfter+uint64(len(w.Entries)), ErrGap)
	}
	w.HardState = b.HardState
	if keep < uint64(len(w.Entries)) {
		w.Entries = w.Entries[:keep:keep]
		j.owned = false // the array beyond keep may still be shared with the core
		j.Bytes = EntriesBytes(w.Entries)
	}
	if len(b.Entries) == 0 {
		return nil
	}
	if !j.owned {
		own := make([]raft.Entry, 0, 2*(len(w.Entries)+len(b.Entries)))
		w.Entries = append(own, w.Entries...)
		j.owned = true
	}
	w.Entries = append(w.Entries, b.Entries...)
	j.Bytes += EntriesBytes(b.Entries)
	return nil
}

// forceHardState ensures that the write is not empty, by writing only hs if necessary.
func (j *Joined) forceHardState(hs raft.HardState, last uint64) {
	if !j.Any {
		j.Write = storage.Batch{HardState: hs, TruncateAfter: last}
		j.Any = true
	}
	j.Write.HardState.Commit = max(j.Write.HardState.Commit, hs.Commit)
}

// Committed returns the commit index that the write persists, or 0 if nothing is written.
func (j *Joined) Committed() uint64 {
	if base := j.Write.Base; base != nil {
		return max(j.Write.HardState.Commit, base.Last)
	}
	return j.Write.HardState.Commit
}

// EntriesBytes returns the total size of es, as used for enforcing size limits.
func EntriesBytes(es []raft.Entry) (n int) {
	for i := range es {
		n += es[i].Size()
	}
	return n
}
