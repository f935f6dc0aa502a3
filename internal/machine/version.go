package machine

import (
	"bytes"
	"io"

	"github.com/coordd/coordd/pkg/locks"
)

// OnceVersion is the first command version after release 0.2.0.
const OnceVersion = 7

// usualVersion is what entries are written in that need no later one: whoever goes back to the program before this one can read them.
const usualVersion = 3

// SnapshotVersion is the highest version of snapshots that this program writes. It reads version 1 too, which had exclusive
// locks alone, version 2, which had no dense sequences, worker pools, timestamps and history, version 3, which had no takes, version 4,
// which had no marks, and version 5, which had nothing of command version 7.
const SnapshotVersion = 6

// usualSnapshot is what snapshots without takes and marks are written in, for the same reason.
const usualSnapshot = 3

// versionOf returns the lowest version that knows a command.
func versionOf(c *Command) byte {
	k := &kinds[c.Kind]
	if c.extended() {
		return k.extension
	}
	// Version 1 has the mode field, but only exclusive locks.
	if a := As[*Acquire](c.Body); a != nil && (a.Mode == Shared || a.Mode == Semaphore) {
		return max(k.version, k.extension)
	}
	return max(k.version, 1)
}

// Version returns the lowest version that knows a command.
func (c *Command) Version() uint32 { return uint32(versionOf(c)) }

// IsNew reports whether a command needs a later version than the one that entries usually have.
func (c *Command) IsNew() bool { return versionOf(c) > usualVersion }

// EntryVersion returns the command version that a program needs to apply the data of a log entry.
func EntryVersion(data []byte) uint32 {
	if len(data) == 0 {
		return 0
	}
	return uint32(data[0])
}

// snapshotNeeds maps a snapshot version to the first command version whose programs read it.
var snapshotNeeds = [SnapshotVersion + 1]uint32{1: 1, 2: 2, 3: 3, 4: 5, 5: 6, 6: OnceVersion}

// SnapshotNeeds returns the command version that a program needs to restore a snapshot.
func SnapshotNeeds(r io.Reader) (uint32, error) {
	var header bytes.Buffer
	blocks, err := newBlockReader(io.TeeReader(r, &header))
	if err != nil {
		return 0, err
	}
	needs := snapshotNeeds[blocks.version]
	if blocks.version != usualSnapshot {
		return needs, nil
	}
	// A resize has no record of its own, but older programs reject a semaphore that is over its limit.
	m, err := Restore(io.MultiReader(&header, r))
	if err != nil {
		return 0, err
	}
	m.Live().s.locks.Locks("", func(l *locks.Lock) bool {
		if l.Limit > 0 && l.InUse > l.Limit {
			needs = uint32(versionOf(&Command{Kind: KindLockResize}))
			return false
		}
		return true
	})
	return needs, nil
}
