// Package statehash decides where members hash their state, and what a set of hashes proves. It is
// pure.
package statehash

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"
)

// Interval is the cluster time between two hashes.
const Interval = time.Hour

// kept is the number of hashes in a History. A member that lags is compared at an older position.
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

func (h History) at(p Position) (sum [32]byte, found bool) {
	for _, hash := range h {
		if hash.Position == p {
			return hash.Sum, true
		}
	}
	return sum, false
}

// Encode returns the form in which members exchange a history.
func (h History) Encode() []byte {
	var data []byte
	for _, hash := range h {
		data = binary.BigEndian.AppendUint64(data, hash.Index)
		data = binary.BigEndian.AppendUint32(data, hash.Version)
		data = append(data, hash.Sum[:]...)
	}
	return data
}

// Decode is the inverse of Encode.
func Decode(data []byte) (History, error) {
	const size = 8 + 4 + 32
	if len(data)%size != 0 {
		return nil, fmt.Errorf("state hashes have %d bytes, which is not a multiple of %d", len(data), size)
	}
	var h History
	for record := range slices.Chunk(data, size) {
		p := Position{Index: binary.BigEndian.Uint64(record), Version: binary.BigEndian.Uint32(record[8:])}
		h = append(h, Hash{Position: p, Sum: [32]byte(record[12:])})
	}
	return h, nil
}
