package badgerlog

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/files"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// inspectWAL reads the WAL and reports whether a new one must be created.
func (l *Log) inspectWAL(slots *ledger.Slots) (at ledger.JournalFile, recreate bool, err error) {
	used := slots.Latest.JournalBytes > 0
	if used {
		at = readWAL(l.opt.Dir, &slots.Latest.Owner)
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
		if used {
			l.logger.Warn("recreating WAL",
				"dir", l.opt.Dir, "missing", at.Missing, "bytes", at.Bytes, "foreign", at.Foreign, "err", at.Err)
		}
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

// recover replays the WAL, compares the log with the acknowledged mark, truncates any corrupt
// suffix and persists the result.
func (l *Log) recover(slots *ledger.Slots, at ledger.JournalFile, recreated bool) error {
	owner := slots.Latest.Owner
	rec, have, err := l.readRecord(&owner)
	if err != nil {
		return l.rejectUnreadable(err)
	}
	replay, err := ledger.NewReplay(l.opt.Dir, slots, &rec, at.Found)
	if err != nil {
		return err
	}
	if len(replay.Next) > 0 {
		bytes := 0
		for i := range replay.Next {
			bytes += int(replay.Next[i].Bytes)
		}
		if err := l.ensureFlushSpace(bytes); err != nil {
			return err
		}
		if err := l.replay(replay.Next, &owner); err != nil {
			return err
		}
		rec, have = replay.Next[len(replay.Next)-1].Record, true
	}
	scan, err := walk(l.db, &rec, slots.Latest.Mark, replay)
	if err != nil {
		return l.rejectUnreadable(err)
	}
	if l.ledger, err = replay.Judge(l.opt.Dir, slots, &rec, have, scan); err != nil {
		return err
	}
	l.bytes.Store(scan.Bytes)
	if r := l.ledger.Recovering; r != nil {
		l.logger.Warn("log is missing previously acknowledged entries; starting recovery", "dir", l.opt.Dir,
			"last", scan.End.Last, "term", scan.End.LastTerm, "mark", r.Last, "mark_term", r.LastTerm, "cause", scan.Broken)
	}
	if recreated && len(at.Found) > 0 {
		if err := l.recreateWAL(); err != nil {
			return err
		}
		at.Found = nil
	}
	if err := l.commitRecovery(at.Found, slots.Latest.JournalBytes == 0); err != nil {
		return err
	}
	swept, err := l.deleteFrom(scan.End.Last + 1)
	if err != nil {
		return fmt.Errorf("failed to delete entries beyond the end of the log: %w", err)
	}
	if swept > 0 {
		l.logger.Debug("deleted entries beyond the end of the log", "entries", swept)
	}
	l.state = l.ledger.State(scan)
	return nil
}

// rejectUnreadable converts corruption to a RefusedError. Operating system errors, such as denied
// access, are not reported as corruption.
func (l *Log) rejectUnreadable(err error) error {
	if e := files.ExplainIn(l.opt.Dir, err); e != nil {
		return e
	}
	return ledger.RefuseUnread(l.opt.Dir, err)
}

// replay stores WAL writes in Badger. After a crash, the next Open replays the remainder.
func (l *Log) replay(writes []ledger.Write, owner *ledger.Identity) error {
	var t transaction
	var parts []part
	for i := range writes {
		w := &writes[i]
		values := w.Values
		if values == nil && w.Entries > 0 {
			var err error
			if values, err = readValues(l.opt.Dir, w, owner); err != nil {
				return fmt.Errorf("failed to read WAL write %d: %w", w.Number, err)
			}
		}
		p := part{record: w.Record, after: w.After()}
		for value, rest := ledger.NextValue(values); value != nil; value, rest = ledger.NextValue(rest) {
			p.values = append(p.values, value)
		}
		if len(p.values) != w.Entries {
			return fmt.Errorf("WAL write %d contains %d entries, but its header declares %d: %w",
				w.Number, len(p.values), w.Entries, ErrDamaged)
		}
		p.bytes = costOf(p.values)
		parts = append(parts, p)
		if n := l.limits.fit(parts); n < len(parts) {
			if err := l.store(&t, parts[:n]); err != nil {
				return err
			}
			parts = parts[n:]
		}
	}
	if err := l.store(&t, parts); err != nil {
		return err
	}
	l.logger.Info("replayed WAL", "dir", l.opt.Dir, "writes", len(writes), "last", writes[len(writes)-1].Record.End.Last)
	return nil
}

// store writes one transaction of a replay. It checks the disk again, because another process may
// be filling the disk.
func (l *Log) store(t *transaction, parts []part) error {
	if err := l.ensureFlushSpace(0); err != nil {
		return err
	}
	t.fill(parts)
	return l.commit(t)
}

// commitRecovery opens the WAL and persists the result of recovery in three steps. First, a WAL
// write tests whether direct I/O works, and lets the next Open recognize the WAL even if no other
// write follows. Next, the hard-state file records the recovery target and marks the WAL as
// required. Badger's record is written last.
func (l *Log) commitRecovery(found []ledger.Write, fresh bool) (err error) {
	g := l.ledger
	if fresh {
		if err := l.replaceSidecar(); err != nil {
			return err
		}
	}
	if l.wal, err = openWAL(l.opt.Dir); err != nil {
		return err
	}
	l.queue = newQueue(g.Record, ledger.NewRing(l.wal.size, found, g.Record.Journal))
	hs := g.Record.HardState
	batch := storage.Batch{HardState: hs, TruncateAfter: g.Record.End.Last}
	if _, err := l.write(&batch, g.Record.End, false); err != nil {
		return err
	}
	writes := "direct"
	if !l.wal.direct {
		writes = "through the page cache"
	}
	l.logger.Info("opened WAL", "dir", l.opt.Dir, "bytes", l.wal.size, "writes", writes)
	slot, record := g.TakeJournal(l.wal.size)
	if err := l.persistSlot(slot); err != nil {
		return err
	}
	if fresh { // record the WAL in both slots in case one is corrupted
		slot, _ = g.TakeJournal(l.wal.size)
		if err := l.persistSlot(slot); err != nil {
			return err
		}
	}
	if record {
		return l.storeRecord()
	}
	return nil
}

// replaceSidecar atomically rewrites both slots in the current format. A slot in the old format
// would let a version without WAL support open the directory and mistake the end of Badger's
// entries for the end of the log.
func (l *Log) replaceSidecar() error {
	first := l.ledger.Closed()
	l.ledger.WroteSlot(first)
	second := l.ledger.Closed()
	sc, err := createSidecar(l.opt.Dir, [2]ledger.Slot{first, second})
	if err != nil {
		return err
	}
	l.ledger.WroteSlot(second)
	old := l.sidecar
	l.sidecar = sc
	return old.close()
}

// readRecord reads the hard state and log bounds. A log without a record is empty.
func (l *Log) readRecord(owner *ledger.Identity) (rec ledger.Record, have bool, err error) {
	err = l.db.View(func(txn *badger.Txn) error {
		item, err := txn.Get(ledger.RecordKey)
		if errors.Is(err, badger.ErrKeyNotFound) {
			rec, err = ledger.NoRecord(anyEntry(txn))
			return err
		}
		if err != nil {
			return fmt.Errorf("failed to read hard state: %w: %w", err, ErrDamaged)
		}
		have = true
		return item.Value(func(value []byte) (err error) {
			rec, err = ledger.ReadRecord(value, owner.Member, owner.Incarnation)
			return err
		})
	})
	return rec, have, err
}

func anyEntry(txn *badger.Txn) bool {
	it := newEntryIterator(txn)
	defer it.Close()
	it.Rewind()
	return it.Valid()
}

// walk scans the entries within the bounds of rec and stops at the first invalid entry.
func walk(db *badger.DB, rec *ledger.Record, mark raft.Mark, replay *ledger.Replay) (*ledger.Scan, error) {
	scan := replay.Scan(rec, mark)
	err := db.View(func(txn *badger.Txn) error {
		it := newEntryIterator(txn)
		defer it.Close()
		for it.Seek(ledger.AppendEntryKey(nil, rec.First)); it.Valid() && scan.More(); it.Next() {
			item := it.Item()
			if !scan.Want(item.Key()) {
				break
			}
			err := item.Value(func(value []byte) error {
				// Badger returns an empty value in place of an error from its value log.
				if len(value) == 0 && item.ValueSize() > 0 {
					return fmt.Errorf("failed to read entry %d from the value log: %w", scan.End.Last+1, ErrDamaged)
				}
				return scan.Add(value)
			})
			if err != nil {
				return err
			}
		}
		scan.Finish()
		return nil
	})
	return scan, err
}
