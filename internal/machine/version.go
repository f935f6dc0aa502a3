package machine

import (
	"bytes"
	"io"

	"github.com/coordd/coordd/pkg/locks"
)

// OnceVersion is the first command version after release 0.2.0.
const OnceVersion = 7

// ForgetVersion is the first command version after release 0.3.0.
const ForgetVersion = 8

// JobsVersion is the first command version with job records.
const JobsVersion = 9

// ShardsVersion is the first command version with records of shard groups.
const ShardsVersion = 10

// QuotasVersion is the first command version with namespace quotas and fence advances.
const QuotasVersion = 11

// FinishedVersion is the command version of a cluster that has finished its upgrade to this
// release. A result that differs from 0.4.0 must depend on the state having this version.
const FinishedVersion = 12

// releases lists the highest command version of each earlier release.
var releases = []struct {
	name    string
	version uint32
}{{"0.1.0", 3}, {"0.2.0", 6}, {"0.3.0", OnceVersion}, {"0.4.0", QuotasVersion}}

// EarliestRelease returns the first release that supports a command version, or "" if no release
// before this one does.
func EarliestRelease(version uint32) string {
	for _, r := range releases {
		if r.version >= version {
			return r.name
		}
	}
	return ""
}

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
const SnapshotVersion = 11

// defaultSnapshotVersion is the default snapshot version, used unless the state requires a later
// one. Like defaultCommandVersion, it allows rollbacks.
const defaultSnapshotVersion = 3

// versionOf returns the lowest version that supports a command.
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

// snapshotNeeds maps a snapshot version to the command version that a binary must support to read
// it.
var snapshotNeeds = [SnapshotVersion + 1]uint32{
	1: 1, 2: 2, 3: 3, 4: 5, 5: 6, 6: OnceVersion, 7: ForgetVersion, 8: JobsVersion, 9: ShardsVersion,
	10: QuotasVersion, 11: FinishedVersion,
}

// SnapshotNeeds returns the command version that a binary must support to restore a snapshot.
func SnapshotNeeds(r io.Reader) (uint32, error) {
	var header bytes.Buffer
	blocks, err := newBlockReader(io.TeeReader(r, &header))
	if err != nil {
		return 0, err
	}
	needs := snapshotNeeds[blocks.version]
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
