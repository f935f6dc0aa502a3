package machine

import (
	"bytes"
	"fmt"
	"io"

	"github.com/coordd/coordd/internal/protocol/version"
	"github.com/coordd/coordd/pkg/locks"
)

// FinishUpgrade is the optional body of KindFinishUpgrade. A command without a body finishes the
// upgrade to 0.5.0.
type FinishUpgrade struct {
	Version byte // of a later release
}

func (b *FinishUpgrade) extended() bool { return true }

func (b *FinishUpgrade) fields(f fields, _ byte) fields {
	enum(&f, &b.Version)
	if b.Version < version.V060 {
		f.r.fail("the finish names a version before 0.6.0")
	}
	return f
}

// FinishCommand returns the command that finishes the upgrade to a release from 0.5.0 on.
func FinishCommand(to uint32) Command {
	if to == version.V050 {
		return Command{Kind: KindFinishUpgrade}
	}
	return Command{Kind: KindFinishUpgrade, Body: &FinishUpgrade{Version: byte(to)}}
}

// finishUpgrade does nothing, because Apply has already raised the state's version to the entry's.
func (m *Machine) finishUpgrade(*Command, uint64) Reply { return m.ok() }

// finished050 reports whether the upgrade to 0.5.0 is finished. The cluster secret completes that
// finish, and a log of version.V050 without the secret keeps its results.
func (s *state) finished050() bool { return s.version >= version.V050 && s.secret != nil }

// Version returns the highest version of an applied entry.
func (v *View) Version() uint32 { return uint32(v.s.version) }

// defaultCommandVersion is the default version of log entries, used unless a command requires a
// later one. It keeps the log readable after a rollback to an older binary.
const defaultCommandVersion = 3

// SnapshotVersion is the highest snapshot version that this binary writes. It also reads all lower
// versions. Each version adds:
//
//  1. exclusive locks, sessions and sequences
//  2. the other lock modes, barriers, latches and timelines
//  3. gapless sequences, worker pools, timestamps and the allocation history
//  4. takes
//  5. marks
//  6. the state of command version 7
//  7. spent nonces
//  8. job records
//  9. records of shard groups
//  10. namespace quotas
//  11. a finished upgrade to 0.5.0, and the cluster secret
//  12. a finished upgrade to 0.6.0, unmarked completions in job records, and default namespaces
const SnapshotVersion = version.CurrentSnapshot

// defaultSnapshotVersion is the default snapshot version, used unless the state requires a later
// one. Like defaultCommandVersion, it allows rollbacks.
const defaultSnapshotVersion = 3

// versionOf returns the lowest version that supports a command.
func versionOf(c *Command) byte {
	k := &kinds[c.Kind]
	if c.extended() {
		if finish := As[*FinishUpgrade](c.Body); finish != nil {
			return max(k.extension, finish.Version)
		}
		return k.extension
	}
	// Version 1 has the mode field, but only exclusive locks.
	if a := As[*Acquire](c.Body); a != nil && (a.Mode == Shared || a.Mode == Semaphore) {
		return max(k.version, k.extension)
	}
	return max(k.version, 1)
}

// Version returns the lowest version that supports the command.
func (c *Command) Version() uint32 { return uint32(versionOf(c)) }

// IsNew reports whether the command requires a version above the default entry version.
func (c *Command) IsNew() bool { return versionOf(c) > defaultCommandVersion }

// EntryVersion returns the command version required to apply the data of a log entry.
func EntryVersion(data []byte) uint32 {
	if len(data) == 0 {
		return 0
	}
	return uint32(data[0])
}

// snapshotNeeds returns the command version that a binary must support to read a snapshot version.
func snapshotNeeds(snapshot byte) uint32 {
	// Up to 0.4.0, a release added several formats.
	early := [...]uint32{1: 1, 2: 2, 3: 3, 4: 5, 5: 6, 6: 7, 7: 8, 8: 9, 9: 10}
	if int(snapshot) < len(early) {
		return early[snapshot]
	}
	return version.EarliestForSnapshot(uint16(snapshot)).Version
}

// predates reports whether f reads a snapshot from before the release with a version.
func (f *fields) predates(release uint32) bool {
	return f.reads && snapshotNeeds(f.r.version) < release
}

// checkFinished verifies that a finished state has the snapshot version of its release, and that no
// other state has such a version.
func (s *state) checkFinished(snapshot byte) error {
	needs := snapshotNeeds(snapshot)
	if has := uint32(s.version); has != needs && max(has, needs) >= version.V050 {
		return fmt.Errorf("%w: version %d with a state of command version %d", ErrSnapshot, snapshot, has)
	}
	return nil
}

// SnapshotNeeds returns the command version that a binary must support to restore a snapshot.
func SnapshotNeeds(r io.Reader) (uint32, error) {
	var header bytes.Buffer
	blocks, err := newBlockReader(io.TeeReader(r, &header))
	if err != nil {
		return 0, err
	}
	needs := snapshotNeeds(blocks.version)
	if blocks.version != defaultSnapshotVersion {
		return needs, nil
	}
	// A resize does not add a snapshot record, but older binaries reject a semaphore that is over
	// its limit.
	m, err := Restore(io.MultiReader(&header, r))
	if err != nil {
		return 0, err
	}
	m.Live().s.locks.Scan("", func(l *locks.Lock) bool {
		if l.Limit > 0 && l.InUse > l.Limit {
			needs = uint32(versionOf(&Command{Kind: KindLockResize}))
			return false
		}
		return true
	})
	return needs, nil
}
