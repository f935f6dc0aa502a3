package statehash

import (
	"cmp"
	"slices"
	"time"
)

// Interval is the cluster time between two hashes.
const Interval = time.Hour

// kept is the number of recent hashes in a History. A member that lags is compared at an older
// position.
const kept = 3

// Due reports whether members hash their state after an entry that advances the cluster time from
// before to after. Both times come from the log, so all members select the same entries.
func Due(before, after int64, interval time.Duration) bool {
	return after/int64(interval) > before/int64(interval)
}

// Position identifies the hashes that are comparable.
type Position struct {
	Index   uint64 // of the last applied entry
	Version uint32 // of the hash function
}

// Hash is the hash of a member's state at one position.
type Hash struct {
	Position
	Sum [32]byte
}

// History holds a member's latest hashes, newest first.
type History []Hash

// With returns a copy of the history that starts with next.
func (h History) With(next Hash) History {
	return slices.Concat(History{next}, h[:min(len(h), kept-1)])
}

// merge returns the hashes of both histories. At the same index, h takes precedence.
func (h History) merge(other History) History {
	all := slices.Concat(h, other)
	slices.SortStableFunc(all, func(a, b Hash) int { return cmp.Compare(b.Index, a.Index) })
	return slices.CompactFunc(all, func(a, b Hash) bool { return a.Index == b.Index })
}

func (h History) at(p Position) (sum [32]byte, found bool) {
	for _, hash := range h {
		if hash.Position == p {
			return hash.Sum, true
		}
	}
	return sum, false
}
