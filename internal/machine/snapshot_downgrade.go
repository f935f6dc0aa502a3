package machine

import (
	"fmt"
	"io"

	"github.com/coordd/coordd/internal/protocol/version"
)

// A backup job of release 0.4.0 rejects a snapshot that it cannot decode, and one of a later release
// cannot summarize or restore it. The leader therefore converts the snapshot for such a job.

// downgrades converts the records that a release from 0.4.0 on cannot read. A record kind needs an
// entry if the kind is newer than 0.4.0, has a newer field, or can hold a value that a release
// rejects. All other records are copied.
var downgrades = map[byte]conversion{
	recHeader: downgradeHeader,
	recJob:    downgradeJob,
	recSecret: droppedBefore(version.V050, recSecret),

	// The shared table of nonces is complete without the windows.
	recWindow:      droppedBefore(version.V050, recWindow),
	recWindowNonce: droppedBefore(version.V050, recWindowNonce),

	recUserDefault: droppedBefore(version.V060, recUserDefault),
}

// conversion reads a record's fields, and returns the record for the release with the version target.
// The result begins with its kind, or is nil to drop the record.
type conversion func(from *fields, target uint32) []byte

func downgradeHeader(from *fields, target uint32) []byte {
	m := New()
	m.headerFields(from)
	m.version = min(m.version, byte(target))
	to := fields{b: []byte{recHeader}}
	m.headerFields(&to)
	return to.b
}

func droppedBefore(since uint32, kind byte) conversion {
	return func(from *fields, target uint32) []byte {
		before := from.r.data
		skipRecord(kind, from)
		if target < since {
			return nil
		}
		return append([]byte{kind}, before[:len(before)-len(from.r.data)]...)
	}
}

// NeedsDowngrade reports whether a snapshot is too new for the release with the version target.
func NeedsDowngrade(r io.Reader, target uint32) (bool, error) {
	blocks, err := newBlockReader(r)
	if err != nil {
		return false, err
	}
	return snapshotNeeds(blocks.version) > target, nil
}

// Downgrade writes a snapshot as the release with the version target would have saved the same state,
// with one block in memory at a time. The snapshot must be one for which [NeedsDowngrade] is true.
//
// Downgrade calls open twice, and each reader must return the same snapshot. The version precedes
// the records, and 0.4.0 accepts only the lowest version that can represent them.
func Downgrade(w io.Writer, open func() (io.Reader, error), target uint32) error {
	format, err := lowestVersion(open, version.Earliest(target))
	if err != nil {
		return err
	}
	out := newBlockWriter(w, uint16(format))
	var records uint64
	err = downgradeRecords(open, target, func(rec []byte) error {
		records++
		out.record(rec)
		return out.err
	})
	if out.err != nil { // a failed write is no fault of the snapshot
		return out.err
	}
	if err != nil {
		return err
	}
	out.record(appendUint([]byte{recEnd}, records))
	return out.end()
}

// lowestVersion returns the version of the converted snapshot. It also decodes every converted
// record as the release does, so that a missing conversion fails the backup and not the restore.
func lowestVersion(open func() (io.Reader, error), target version.Release) (byte, error) {
	highest := byte(target.Snapshot)
	format := byte(defaultSnapshotVersion)
	if target.Version >= version.V050 {
		format = highest
	}
	f := &fields{reads: true}
	var discarded Summary
	err := downgradeRecords(open, target.Version, func(rec []byte) error {
		kind := rec[0]
		if kind > lastKind(highest) {
			return fmt.Errorf("record kind %d has no conversion for release %s", kind, target.Name)
		}
		for kind > lastKind(format) {
			format++
		}
		f.r = reader{data: rec[1:], version: highest}
		if discarded.add(kind, f) != nil || f.r.done() != nil {
			return fmt.Errorf("release %s cannot decode a record of kind %d: %w", target.Name, kind, f.r.err)
		}
		return nil
	})
	return format, err
}

// downgradeRecords passes each converted record except the end record to emit. A record is valid
// only until emit returns.
func downgradeRecords(open func() (io.Reader, error), target uint32, emit func(rec []byte) error) error {
	r, err := open()
	if err != nil {
		return err
	}
	var copied []byte
	var discarded Summary
	_, err = readRecords(r, func(kind byte, f *fields) error {
		if convert := downgrades[kind]; convert != nil {
			rec := convert(f, target)
			if f.r.err != nil || rec == nil {
				return f.r.err
			}
			return emit(rec)
		}
		before := f.r.data
		if err := discarded.add(kind, f); err != nil { // only decoding finds the end of a record
			return err
		}
		copied = append(copied[:0], kind)
		copied = append(copied, before[:len(before)-len(f.r.data)]...)
		return emit(copied)
	})
	return err
}
