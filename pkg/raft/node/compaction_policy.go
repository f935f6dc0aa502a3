package node

import (
	"cmp"
	"fmt"
	"sort"
	"sync"
)

// CompactionMode controls whether applying entries blocks while a snapshot is saved. In every mode,
// the state is captured between two entries, and the log is compacted only after the snapshot or
// checkpoint is durable.
type CompactionMode uint8

const (
	// CompactionBackground saves the snapshot and compacts the log in small steps on a separate
	// goroutine. Applying never blocks. Entries applied in the meantime use extra memory, because
	// the state diverges from the captured view.
	CompactionBackground CompactionMode = iota
	// CompactionForeground saves the snapshot while the applier finishes the entries that it has
	// already received. The applier then waits for the snapshot before accepting more entries,
	// which bounds log growth on a slow disk.
	CompactionForeground
	// CompactionSequential pauses the applier until the snapshot is durable and the log is
	// compacted. The view uses no extra memory, but no entries are applied during the save.
	CompactionSequential
	// CompactionIncremental compacts the log in small steps on a separate goroutine, up to the
	// checkpoint that a [Checkpointer] reports as durable. The cost of a step does not depend on the
	// size of the state. The node takes a snapshot only for a follower or for Node.SaveSnapshot.
	//
	// The CompactionPolicy decides when a step is due, by default after 4 MiB or 4,096 entries. Its
	// LogStats count from the previous step, and SnapshotBytes is 0.
	CompactionIncremental
)

var compactionNames = [...]string{"background", "foreground", "sequential", "incremental"}

// String returns the name of the mode.
func (m CompactionMode) String() string {
	if int(m) < len(compactionNames) {
		return compactionNames[m]
	}
	return fmt.Sprintf("compaction(%d)", uint8(m))
}

// LogStats is the input to a [CompactionPolicy].
type LogStats struct {
	// Entries is the number of entries applied since the latest snapshot.
	Entries uint64
	// Bytes is the total raft.Entry.Size of those entries. After a restart, the count begins with
	// the replayed entries.
	Bytes int64
	// SnapshotBytes is the file size of the latest snapshot, or 0 if no snapshot exists.
	SnapshotBytes int64
}

// CompactionPolicy decides when to take a snapshot. Due is called on the applier goroutine after
// each batch of entries, unless a snapshot is being saved. It must return quickly.
type CompactionPolicy interface {
	Due(LogStats) bool
}

// LogSize is the default CompactionPolicy. A snapshot is due when the log has grown by Bytes or by
// Entries since the last snapshot. The log must also have grown by the size of that snapshot, so
// that snapshots of a large state write no more data than the log does.
type LogSize struct {
	Bytes   int64  // 0 selects 64 MiB
	Entries uint64 // 0 selects 500,000
}

// Due implements CompactionPolicy.
func (p LogSize) Due(s LogStats) bool {
	grown := s.Bytes >= cmp.Or(p.Bytes, 64<<20) || s.Entries >= cmp.Or(p.Entries, 500_000)
	return grown && s.Bytes >= s.SnapshotBytes
}

// logSizes estimates the size of the entries between two indexes. The applier records the entries
// that it applies, and the snapshotter uses the sizes to decide how much of the log to retain.
type logSizes struct {
	mu      sync.Mutex
	index   uint64 // last recorded entry
	bytes   int64  // applied since startup or the last call to restart
	samples []sizeSample
}

// sizeSample is the cumulative size of the recorded entries up to an index.
type sizeSample struct {
	index uint64
	bytes int64
}

// sampleBytes is the number of bytes between samples, which bounds the estimation error.
const sampleBytes = 64 << 10

// restart discards all samples and starts counting after index.
func (s *logSizes) restart(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index = index
	s.bytes = 0
	s.samples = append(s.samples[:0], sizeSample{index: index})
}

// record adds the size of newly applied entries that end at index.
func (s *logSizes) record(index uint64, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index = index
	s.bytes += int64(bytes)
	if n := len(s.samples); n == 0 || s.bytes-s.samples[n-1].bytes >= sampleBytes {
		s.samples = append(s.samples, sizeSample{index, s.bytes})
	}
}

// bytesAfter returns the size of the recorded entries after index.
func (s *logSizes) bytesAfter(index uint64) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes - s.upTo(index)
}

// upTo returns the size of the recorded entries up to index. It underestimates by at most one
// sample interval.
func (s *logSizes) upTo(index uint64) int64 {
	i := sort.Search(len(s.samples), func(i int) bool { return s.samples[i].index > index })
	if i == 0 {
		return 0
	}
	return s.samples[i-1].bytes
}

// within returns the lowest index i such that the entries in (i, upTo] fit in the given number of
// bytes.
func (s *logSizes) within(upTo uint64, bytes int64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	least := s.upTo(upTo) - bytes
	i := sort.Search(len(s.samples), func(i int) bool { return s.samples[i].bytes >= least })
	if i == len(s.samples) {
		return upTo
	}
	return min(s.samples[i].index, upTo)
}

// forget drops the samples at or below index, except the most recent such sample.
func (s *logSizes) forget(index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for n+1 < len(s.samples) && s.samples[n+1].index <= index {
		n++
	}
	s.samples = s.samples[:copy(s.samples, s.samples[n:])]
}
