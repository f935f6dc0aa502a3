package badgerlog

import (
	"fmt"
	"math"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// obsoleteFiles hold neither the record nor an entry within its bounds. They stay obsolete, because
// an index enters the bounds only when the log writes its entry.
type obsoleteFiles struct {
	tables    []uint64
	valueLogs []string
}

// findObsolete returns nil unless the files are worth reopening Badger. Only the sweeper calls it.
func (l *Log) findObsolete() (*obsoleteFiles, error) {
	txn := l.db.NewTransaction(false)
	defer txn.Discard()
	record, recordVersion, err := l.storedRecord(txn)
	if err != nil {
		return nil, err
	}
	// The log writes entries in order, so the first one is enough for an estimate.
	oldest, err := l.oldestVersion(txn, record.First, min(record.First, record.End.Last))
	if err != nil {
		return nil, err
	}
	_, tableBytes, keptBytes := l.tablesBefore(min(oldest, recordVersion))
	valueLogs, valueBytes := l.obsoleteValueLogs(record.Base.Last)
	// A reopen adds a table, and the check below reads the remaining ones.
	worthwhile := (len(valueLogs) > 0 || tableBytes >= l.opt.MemTableBytes) && tableBytes+valueBytes >= keptBytes/4
	urgent := tableBytes+valueBytes > 0 && l.space.isLow()
	if !worthwhile && !urgent {
		return nil, nil
	}
	if oldest, err = l.oldestVersion(txn, record.First, record.End.Last); err != nil {
		return nil, err
	}
	tables, _, _ := l.tablesBefore(min(oldest, recordVersion))
	return &obsoleteFiles{tables: tables, valueLogs: valueLogs}, nil
}

// storedRecord returns the record in Badger, and the version of its transaction.
func (l *Log) storedRecord(txn *badger.Txn) (record ledger.Record, version uint64, err error) {
	l.commitMu.RLock()
	defer l.commitMu.RUnlock()
	if err := l.err(); err != nil {
		return record, 0, err
	}
	item, err := txn.Get(ledger.RecordKey)
	if err != nil {
		return record, 0, fmt.Errorf("failed to read the log's bounds: %w", err)
	}
	err = item.Value(func(value []byte) (err error) {
		record, err = ledger.ParseRecord(value)
		return err
	})
	return record, item.Version(), err
}

// oldestVersion returns the version of the first transaction that wrote an entry in [lo, hi].
func (l *Log) oldestVersion(txn *badger.Txn, lo, hi uint64) (uint64, error) {
	oldest := uint64(math.MaxUint64)
	err := l.eachItem(txn, lo, hi+1, func(_ uint64, item *badger.Item) bool {
		oldest = min(oldest, item.Version())
		return true
	})
	return oldest, err
}

// tablesBefore returns the tables that hold only earlier versions, their size, and the size of the
// other tables.
func (l *Log) tablesBefore(version uint64) (ids []uint64, bytes, keptBytes int64) {
	for _, t := range l.db.Tables() {
		size := int64(t.UncompressedSize) // OnDiskSize includes the values in the value log
		if t.MaxVersion < version {
			ids = append(ids, t.ID)
			bytes += size
		} else {
			keptBytes += size
		}
	}
	return ids, bytes, keptBytes
}

// obsoleteValueLogs returns the names and the disk usage of the files that reclaim may delete. The
// next compaction retries a file that cannot be read.
func (l *Log) obsoleteValueLogs(base uint64) (names []string, bytes int64) {
	dir := filepath.Join(l.opt.Dir, badgerDir)
	files, err := sealedValueLogs(dir)
	if err != nil {
		l.logger.Warn("failed to list Badger's value log", "dir", dir, "err", err)
	}
	for _, f := range files {
		obsolete, err := isObsolete(filepath.Join(dir, f.Name()), base)
		if err != nil {
			l.logger.Warn("failed to read a value log file; keeping the file", "dir", dir, "file", f.Name(), "err", err)
		}
		if obsolete {
			names = append(names, f.Name())
			bytes += disk.UsedBytes(f)
		}
	}
	return names, bytes
}
