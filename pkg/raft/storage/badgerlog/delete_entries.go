package badgerlog

import (
	"math"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// newEntryIterator returns an iterator over the entries. It disables Badger's prefetching, which
// would start a goroutine per value, and read values whose files the sweeper has deleted.
func newEntryIterator(txn *badger.Txn) *badger.Iterator {
	return txn.NewIterator(badger.IteratorOptions{Prefix: []byte{ledger.EntryPrefix}})
}

// deleteFrom deletes the entries from index lo during startup, and returns the number deleted.
// The space for startup covers only the first transaction.
func (l *Log) deleteFrom(lo uint64) (int, error) {
	for swept := 0; ; {
		n, next, err := sweepSome(l.db, lo, math.MaxUint64, l.limits.entries/2)
		if err != nil || n == 0 {
			return swept, err
		}
		swept, lo = swept+n, next
		if err := l.ensureFlushSpace(0); err != nil {
			return swept, err
		}
	}
}

// sweepSome deletes entries from the start of [lo, hi] in one transaction, limited by the most
// parameter. It returns the number deleted and the next index to delete, so that the next iteration
// can skip the tombstones.
func sweepSome(db *badger.DB, lo, hi uint64, most int) (n int, next uint64, err error) {
	next = lo
	var keys [][]byte
	err = db.View(func(txn *badger.Txn) error {
		it := newEntryIterator(txn)
		defer it.Close()
		for it.Seek(ledger.AppendEntryKey(nil, lo)); it.Valid() && len(keys) < most; it.Next() {
			index, ok := ledger.EntryKeyIndex(it.Item().Key())
			if ok && index > hi {
				break
			}
			keys = append(keys, it.Item().KeyCopy(nil))
			if ok {
				next = index + 1
			}
		}
		return nil
	})
	if err != nil || len(keys) == 0 {
		return 0, next, err
	}
	err = db.Update(func(txn *badger.Txn) error {
		for _, key := range keys {
			if err := txn.Delete(key); err != nil {
				return err
			}
		}
		return nil
	})
	return len(keys), next, err
}
