package pipeline

import (
	"errors"
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// ErrGap is returned for batches that are not contiguous. A correct core never produces such
// batches.
var ErrGap = errors.New("batches leave a gap in the log")

// Item is a unit of work for a log writer. Only one field is used, in this order of precedence:
// Probe, Commit, Batch.
type Item struct {
	Batch  raft.AppendBatch
	Probe  bool   // rewrite the hard state to measure disk latency
	Commit uint64 // if nonzero, persist this commit index to allow compaction up to it
}

// Writer plans the writes for a log that has a single writer. It merges all queued items into one
// durable write, and releases their messages only after that write. The items must come from one
// core, in order. Each write must be durable before the next call to Join, and Join must not be
// called after a failed write (rule 14).
type Writer struct {
	maxBytes  int // limit on entry bytes per write; the first batch may exceed it
	hardState raft.HardState
	last      uint64 // last log index after the last batch
	probes    uint64
}

// NewWriter returns a Writer for a log with the given hard state and last index. A write contains
// at most maxBytes of entries, unless its first batch alone is larger.
func NewWriter(hs raft.HardState, last uint64, maxBytes int) Writer {
	return Writer{maxBytes: maxBytes, hardState: hs, last: last}
}

// Join merges as many items as fit into one write, and returns the number of items consumed. A
// batch that replaces the log with a snapshot always starts a new write. The only possible error is
// [ErrGap].
func (w *Writer) Join(items []Item) (j Joined, count int, err error) {
	for i := range items {
		b := &items[i].Batch
		if count > 0 && (j.Bytes+EntriesBytes(b.Entries) > w.maxBytes || b.Snapshot != nil) {
			break
		}
		count++
		switch {
		case items[i].Probe:
			j.forceHardState(w.probe(), w.last)
			j.Probed = true
			continue
		case items[i].Commit > 0:
			if commit := min(items[i].Commit, w.last); commit > w.hardState.Commit {
				w.hardState.Commit = commit
				j.forceHardState(w.hardState, w.last)
			}
			continue
		case b.MustWrite:
			b.HardState.Commit = max(b.HardState.Commit, w.hardState.Commit)
			if err := j.add(b); err != nil {
				return j, count, err
			}
			w.hardState = b.HardState
			w.last = b.Last
		}
		j.Send = append(j.Send, b.ThenSend...)
		j.Seq = b.Seq
		j.Term = b.LastTerm
		j.Last = b.Last
	}
	return j, count, nil
}

// probe returns a hard state for a probe write. Because a log may skip no-op writes, the result
// differs from both the last hard state and the previous probe. It only extends the promise by one
// or two nanoseconds, which is harmless.
func (w *Writer) probe() raft.HardState {
	hs := w.hardState
	w.probes++
	hs.Promise += time.Duration(1 + w.probes%2)
	return hs
}
