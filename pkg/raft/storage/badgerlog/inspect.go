package badgerlog

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"syscall"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// Nothing in this file writes. Every reason to reject a directory's contents belongs here, so that a
// rejected directory is unchanged.

// inspection is the log that a directory will hold after recovery.
type inspection struct {
	wal         ledger.JournalFile
	recreateWAL bool
	replay      *ledger.Replay
	parts       []part        // the WAL writes that Badger lacks
	record      ledger.Record // after the replay
	scan        *ledger.Scan
	ledger      *ledger.Ledger
	seal        uint32 // a value log file that Badger must not truncate, or 0

	unflushedTable uint64 // a table to remove from the manifest, or 0
	smallTables    []uint64
	memtableBytes  int64
}

// inspect validates the directory and plans its recovery. visit, if not nil, receives the encoded
// entries of the recovered log, and must not retain them.
func (l *Log) inspect(slots *ledger.Slots, visit func(value []byte) error) (_ *inspection, err error) {
	in := &inspection{}
	if in.wal, in.recreateWAL, err = l.inspectWAL(slots); err != nil {
		return nil, err
	}
	path := filepath.Join(l.opt.Dir, badgerDir)
	found, err := inspectBadgerDir(path)
	if err != nil {
		return nil, err
	}
	if err := ledger.CheckFiles(l.opt.Dir, badger.ManifestFilename, found, slots.Latest.Mark); err != nil {
		return nil, err
	}
	if err := awaitBadgerLock(path); err != nil {
		return nil, err
	}
	view, err := badgerview.Open(l.opt.badgerOptions(path, l.badger))
	if err != nil {
		return nil, l.rejectView(err, slots)
	}
	defer func() {
		if closeErr := view.Close(); closeErr != nil {
			err = errors.Join(err, closeErr)
		}
	}()
	err = l.inspectLog(in, view.Ascend, slots, visit)
	// Only a complete log proves that a memtable still has the contents of the missing table.
	if view.Unflushed != 0 && (err != nil || in.ledger.Recovering != nil || in.scan.Broken != nil) {
		return nil, l.rejectBadger(view.UnflushedErr)
	}
	if err != nil {
		return nil, err
	}
	in.unflushedTable = view.Unflushed
	in.memtableBytes = view.MemtableBytes
	in.smallTables = view.TablesBelow(smallTableBytes)
	newest, err := badgerview.NewestValueLog(path)
	if err != nil {
		return nil, l.rejectBadger(err)
	}
	if newest.Kept < view.BytesRead(newest.ID) {
		in.seal = newest.ID
	}
	return in, nil
}

// inspectLog applies the WAL to Badger's keys in memory, and compares the resulting log with the
// acknowledged mark.
func (l *Log) inspectLog(in *inspection, keys ascender, slots *ledger.Slots, visit func([]byte) error) (err error) {
	owner := slots.Latest.Owner
	var stored bool
	if in.record, stored, err = readRecord(keys, &owner); err != nil {
		return l.rejectUnreadable(err)
	}
	if in.replay, err = ledger.NewReplay(l.opt.Dir, slots, &in.record, in.wal.Found); err != nil {
		return err
	}
	if in.parts, err = readParts(l.opt.Dir, in.replay.Next, &owner); err != nil {
		return err
	}
	if n := len(in.parts); n > 0 {
		keys = withParts(keys, in.parts)
		in.record = in.parts[n-1].record
		stored = true
	}
	if in.scan, err = walk(keys, &in.record, slots.Latest.Mark, in.replay, visit); err != nil {
		return l.rejectUnreadable(err)
	}
	in.ledger, err = in.replay.Judge(l.opt.Dir, slots, &in.record, stored, in.scan)
	return err
}

// inspectWAL reads the WAL and reports whether a new one must be created.
func (l *Log) inspectWAL(slots *ledger.Slots) (at ledger.JournalFile, recreate bool, err error) {
	at = readWAL(l.opt.Dir, &slots.Latest.Owner)
	used := slots.Latest.JournalBytes > 0
	if !used {
		at = ledger.JournalFile{Foreign: at.Foreign}
	}
	if e := files.ExplainIn(l.opt.Dir, at.Err); e != nil &&
		!(errors.Is(e, syscall.EIO) && (l.opt.AcceptLoss || slots.Latest.Drained)) {
		// The WAL may be intact, so replace it only if its contents are not needed.
		return at, false, e
	}
	if l.opt.AcceptLoss { // assume a clean shutdown, but still replay readable writes
		slots.Latest.Drained = true
	}
	recreate, err = ledger.CheckJournal(l.opt.Dir, slots, &at, l.opt.walBytes())
	if err == nil && recreate {
		at.Found = l.salvage(at.Found, &slots.Latest.Owner)
	}
	return at, recreate, err
}

// salvage loads the readable writes from a WAL that is about to be recreated. After an unclean
// shutdown, the WAL may hold the only copy of those writes.
func (l *Log) salvage(found []ledger.Write, owner *ledger.Identity) []ledger.Write {
	if !l.opt.AcceptLoss {
		return nil
	}
	var kept []ledger.Write
	for _, w := range found {
		var err error
		if w.Values, err = readValues(l.opt.Dir, &w, owner); err == nil {
			kept = append(kept, w)
		}
	}
	return kept
}

// readParts loads the entries of WAL writes.
func readParts(dir string, writes []ledger.Write, owner *ledger.Identity) (parts []part, err error) {
	for i := range writes {
		w := &writes[i]
		values := w.Values
		if values == nil && w.Entries > 0 {
			if values, err = readValues(dir, w, owner); err != nil {
				return nil, fmt.Errorf("failed to read WAL write %d: %w", w.Number, err)
			}
		}
		p := part{record: w.Record, after: w.After()}
		for value, rest := ledger.NextValue(values); value != nil; value, rest = ledger.NextValue(rest) {
			p.values = append(p.values, value)
		}
		if len(p.values) != w.Entries {
			return nil, fmt.Errorf("WAL write %d contains %d entries, but its header declares %d: %w",
				w.Number, len(p.values), w.Entries, ErrDamaged)
		}
		p.bytes = costOf(p.values)
		parts = append(parts, p)
	}
	return parts, nil
}

// rejectBadger converts an error from Badger's files. No other program writes to the directory, so
// the error is treated as corruption unless the operating system denied access to a file.
func (l *Log) rejectBadger(err error) error {
	if e := files.ExplainIn(l.opt.Dir, err); e != nil {
		return e
	}
	return ledger.Refuse(l.opt.Dir, ErrDamaged, ledger.AdviceReplace, "%v", err)
}

// rejectView is like rejectBadger for the first read of Badger's files. No checksum covers the
// version in the manifest, so only the hard-state file can distinguish a newer format from damage.
func (l *Log) rejectView(err error, slots *ledger.Slots) error {
	stored, supported, ok := manifestVersions(err)
	if !ok {
		return l.rejectBadger(err)
	}
	found := fmt.Sprintf("%s has format version %s, expected %s",
		filepath.Join(badgerDir, badger.ManifestFilename), stored, supported)
	if slots.Damage == nil {
		return ledger.Refuse(l.opt.Dir, ErrDamaged, ledger.AdviceReplace,
			"%s, although the hard-state file has a format of this release", found)
	}
	advice := ledger.AdviceNewer + "; if no newer version has used the directory, the file is corrupt: " +
		ledger.AdviceReplace
	return ledger.Refuse(l.opt.Dir, ledger.ErrNewer, advice, "%s, which corruption can also cause", found)
}

// rejectUnreadable converts corruption to a RefusedError. Operating system errors, such as denied
// access, are not reported as corruption.
func (l *Log) rejectUnreadable(err error) error {
	if e := files.ExplainIn(l.opt.Dir, err); e != nil {
		return e
	}
	return ledger.RefuseUnread(l.opt.Dir, err)
}

// ascender calls f for Badger's keys in order, from the given key until f returns false.
type ascender func(from []byte, f func(key []byte, value func() ([]byte, error)) bool) error

// withParts returns the entries that keys will have once Badger has stored parts.
func withParts(keys ascender, parts []part) ascender {
	first, values := combine(parts)
	replaced := ledger.AppendEntryKey(nil, first)
	return func(from []byte, f func([]byte, func() ([]byte, error)) bool) error {
		more := true
		err := keys(from, func(key []byte, value func() ([]byte, error)) bool {
			if bytes.Compare(key, replaced) >= 0 {
				return false
			}
			more = f(key, value)
			return more
		})
		for i := 0; i < len(values) && more && err == nil; i++ {
			if key := ledger.AppendEntryKey(nil, first+uint64(i)); bytes.Compare(key, from) >= 0 {
				more = f(key, func() ([]byte, error) { return values[i], nil })
			}
		}
		return err
	}
}

// readRecord reads the hard state and log bounds. A log without a record is empty.
func readRecord(keys ascender, owner *ledger.Identity) (rec ledger.Record, stored bool, err error) {
	var value []byte
	var valueErr error
	err = keys(ledger.RecordKey, func(key []byte, read func() ([]byte, error)) bool {
		if stored = bytes.Equal(key, ledger.RecordKey); stored {
			value, valueErr = read()
			value = bytes.Clone(value)
		}
		return false
	})
	if err := errors.Join(err, valueErr); err != nil {
		return rec, false, fmt.Errorf("failed to read hard state: %w: %w", err, ErrDamaged)
	}
	if stored {
		rec, err = ledger.ReadRecord(value, owner.Member, owner.Incarnation)
		return rec, true, err
	}
	hasEntries := false
	err = keys([]byte{ledger.EntryPrefix}, func(key []byte, _ func() ([]byte, error)) bool {
		hasEntries = key[0] == ledger.EntryPrefix
		return false
	})
	if err != nil {
		return rec, false, err
	}
	rec, err = ledger.NoRecord(hasEntries)
	return rec, false, err
}

// walk scans the entries within the bounds of rec and stops at the first invalid entry. visit, if
// not nil, receives the valid ones.
func walk(
	keys ascender, rec *ledger.Record, mark raft.Mark, replay *ledger.Replay, visit func([]byte) error,
) (*ledger.Scan, error) {
	scan := replay.Scan(rec, mark)
	add := func(read func() ([]byte, error)) error {
		value, err := read()
		if err != nil {
			return fmt.Errorf("failed to read entry %d from the value log: %w: %w", scan.End.Last+1, err, ErrDamaged)
		}
		if err := scan.Add(value); err != nil || scan.Broken != nil || visit == nil {
			return err
		}
		return visit(value)
	}
	var addErr error
	err := keys(ledger.AppendEntryKey(nil, rec.First), func(key []byte, read func() ([]byte, error)) bool {
		if !scan.More() || !scan.Want(key) {
			return false
		}
		addErr = add(read)
		return addErr == nil
	})
	scan.Finish()
	return scan, errors.Join(err, addErr)
}
