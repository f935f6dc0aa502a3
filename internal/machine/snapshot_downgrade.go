package machine

import (
	"fmt"
	"io"

	"github.com/coordd/coordd/internal/protocol/version"
)

// A backup job of release 0.4.0 rejects a snapshot that it cannot decode, so the leader converts
// the snapshot for such a job. This file is the only place that knows how.

// downgradeVersion is the highest snapshot version of release 0.4.0.
const downgradeVersion = 10

// downgrades converts the records that release 0.4.0 cannot read. A record kind needs an entry if
// the kind is newer than that release, has a newer field, or can hold a value that the release
// rejects. All other records are copied.
//
// from is positioned at the record's first field. The function returns the converted record, which
// begins with its kind, or nil to drop the record.
var downgrades = map[byte]func(from *fields) []byte{
	recHeader: downgradeHeader,
	recSecret: downgradeSecret,
	recJob:    downgradeJob,

	recWindow:      downgradeWindow,
	recWindowNonce: downgradeWindowNonce,
}

func downgradeHeader(from *fields) []byte {
	m := New()
	m.headerFields(from)
	m.version = min(m.version, version.V040)
	to := fields{b: []byte{recHeader}}
	m.headerFields(&to)
	return to.b
}

// NeedsDowngrade reports whether a snapshot's version is too new for release 0.4.0.
func NeedsDowngrade(r io.Reader) (bool, error) {
	blocks, err := newBlockReader(r)
	if err != nil {
		return false, err
	}
	return blocks.version > downgradeVersion, nil
}

// Downgrade writes a snapshot as release 0.4.0 would have saved the same state, with one block in
// memory at a time. The snapshot must be one for which [NeedsDowngrade] is true.
//
// Downgrade calls open twice, and each reader must return the same snapshot. The version precedes
// the records, and 0.4.0 accepts only the lowest version that can represent them.
func Downgrade(w io.Writer, open func() (io.Reader, error)) error {
	version, err := lowestVersion(open)
	if err != nil {
		return err
	}
	out := newBlockWriter(w, uint16(version))
	var records uint64
	err = downgradeRecords(open, func(rec []byte) error {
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
// record as release 0.4.0 does, so that a missing conversion fails the backup and not the restore.
func lowestVersion(open func() (io.Reader, error)) (byte, error) {
	version := byte(defaultSnapshotVersion)
	f := &fields{reads: true}
	var discarded Summary
	err := downgradeRecords(open, func(rec []byte) error {
		kind := rec[0]
		if kind > lastKind(downgradeVersion) {
			return fmt.Errorf("record kind %d has no conversion for release 0.4.0", kind)
		}
		for kind > lastKind(version) {
			version++
		}
		f.r = reader{data: rec[1:], version: downgradeVersion}
		if discarded.add(kind, f) != nil || f.r.done() != nil {
			return fmt.Errorf("release 0.4.0 cannot decode a record of kind %d: %w", kind, f.r.err)
		}
		return nil
	})
	return version, err
}

// downgradeRecords passes each converted record except the end record to emit. A record is valid
// only until emit returns.
func downgradeRecords(open func() (io.Reader, error), emit func(rec []byte) error) error {
	r, err := open()
	if err != nil {
		return err
	}
	var copied []byte
	var discarded Summary
	_, err = readRecords(r, func(kind byte, f *fields) error {
		if convert := downgrades[kind]; convert != nil {
			rec := convert(f)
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
