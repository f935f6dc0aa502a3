package badgerlog

import (
	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// deleteFrom deletes the entries from index lo during startup, and returns the number deleted.
// The space for startup covers only the first transaction.
func (l *Log) deleteFrom(lo uint64) (int, error) {
	for swept := 0; ; {
		n, next, err := l.deleteBatch(lo)
		if err != nil || n == 0 {
			return swept, err
		}
		swept, lo = swept+n, next
		if err := l.ensureFlushSpace(0); err != nil {
			return swept, err
		}
	}
}

// deleteBatch deletes one transaction of entries from index lo. It returns the number deleted and
// the next index to delete, so that the next iteration can skip the tombstones.
func (l *Log) deleteBatch(lo uint64) (n int, next uint64, err error) {
	next = lo
	var keys [][]byte
	err = l.db.View(func(txn *badger.Txn) error {
		it, err := l.iterate(txn, allEntries)
		if err != nil {
			return err
		}
		defer it.Close()
		for it.Seek(ledger.AppendEntryKey(nil, lo)); it.Valid() && len(keys) < l.limits.entries/2; it.Next() {
			keys = append(keys, it.Item().KeyCopy(nil))
			if index, ok := ledger.EntryKeyIndex(it.Item().Key()); ok {
				next = index + 1
			}
		}
		return nil
	})
	if err != nil || len(keys) == 0 {
		return 0, next, err
	}
	txn := l.db.NewTransaction(true)
	defer txn.Discard()
	for _, key := range keys {
		if err := txn.Delete(key); err != nil {
			return 0, next, err
		}
	}
	return len(keys), next, l.commitTxn(txn)
}
