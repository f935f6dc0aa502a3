package badgerlog

import (
	"errors"
	"fmt"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// recover executes the plan of an inspection: it replays the WAL, truncates any corrupt suffix and
// persists the result.
func (l *Log) recover(slots *ledger.Slots, in *inspection) error {
	if err := l.replay(in.parts); err != nil {
		return err
	}
	// Badger serves the reads from here on, so it must have the log that the inspection found.
	scan, err := walk(l.ascend, &in.record, slots.Latest.Mark, in.replay, nil)
	if err == nil && scan.End != in.scan.End {
		err = fmt.Errorf("log ends at index %d in Badger, but at index %d in its files: %w",
			scan.End.Last, in.scan.End.Last, ErrDamaged)
	}
	if err != nil {
		return l.rejectUnreadable(err)
	}
	l.ledger = in.ledger
	l.bytes.Store(scan.Bytes)
	if r := l.ledger.Recovering; r != nil {
		l.logger.Warn("log is missing previously acknowledged entries; starting recovery", "dir", l.opt.Dir,
			"last", scan.End.Last, "term", scan.End.LastTerm, "mark", r.Last, "mark_term", r.LastTerm, "cause", scan.Broken)
	}
	found := in.wal.Found
	if in.recreateWAL && len(found) > 0 {
		if err := l.recreateWAL(&in.wal); err != nil {
			return err
		}
		found = nil
	}
	if err := l.commitRecovery(found, slots.Latest.JournalBytes == 0); err != nil {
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

// replay stores WAL writes in Badger. After a crash, the next Open replays the remainder.
func (l *Log) replay(parts []part) error {
	if len(parts) == 0 {
		return nil
	}
	bytes := 0
	for i := range parts {
		bytes += parts[i].bytes + ledger.WriteExtraBytes
	}
	if err := l.ensureFlushSpace(bytes); err != nil {
		return err
	}
	var t transaction
	for rest := parts; len(rest) > 0; {
		// Another process may be filling the disk.
		if err := l.ensureFlushSpace(0); err != nil {
			return err
		}
		n := l.limits.fit(rest)
		t.fill(rest[:n])
		if err := l.commit(&t); err != nil {
			return err
		}
		rest = rest[n:]
	}
	l.logger.Info("replayed WAL", "dir", l.opt.Dir, "writes", len(parts), "last", parts[len(parts)-1].record.End.Last)
	return nil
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

// ascend is the ascender of the entries in the open database.
func (l *Log) ascend(from []byte, f func(key []byte, value func() ([]byte, error)) bool) error {
	return l.db.View(func(txn *badger.Txn) error {
		it := txn.NewIterator(allEntries)
		defer it.Close()
		var buf []byte
		value := func() (_ []byte, err error) {
			buf, err = it.Item().ValueCopy(buf)
			// Badger returns an empty value in place of an error from its value log.
			if err == nil && len(buf) == 0 && it.Item().ValueSize() > 0 {
				err = errors.New("empty value")
			}
			return buf, err
		}
		for it.Seek(from); it.Valid() && f(it.Item().Key(), value); {
			it.Next()
		}
		return nil
	})
}
