package machine

import (
	"bytes"
	"io"

	"github.com/coordd/coordd/pkg/locks"
)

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
