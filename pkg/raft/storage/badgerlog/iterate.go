package badgerlog

import (
	"fmt"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// A key range is 65,536 entries whose keys differ only in the last bytes.
const (
	keyRangeBytes = 2
	keyRangeBits  = 8 * keyRangeBytes
)

// versionHint is the first entry that was read in a key range, with the version of its transaction.
type versionHint struct{ index, version uint64 }

// allEntries omits Badger's prefetching, which would start a goroutine per value, and read values
// whose files the sweeper has deleted.
var allEntries = badger.IteratorOptions{Prefix: []byte{ledger.EntryPrefix}}

// iterate returns an iterator, unless the log has failed.
func (l *Log) iterate(txn *badger.Txn, opt badger.IteratorOptions) (*badger.Iterator, error) {
	l.commitMu.RLock()
	defer l.commitMu.RUnlock()
	if err := l.err(); err != nil {
		return nil, err
	}
	return txn.NewIterator(opt), nil
}

// eachItem calls visit for each entry in [lo, hi) until visit returns false. All these entries must
// exist in Badger.
func (l *Log) eachItem(txn *badger.Txn, lo, hi uint64, visit func(index uint64, item *badger.Item) bool) error {
	for more := true; more && lo < hi; {
		it, err := l.seek(txn, lo)
		if err != nil {
			return err
		}
		for ; more && lo < hi && isAt(it, lo); it.Next() {
			more = visit(lo, it.Item())
			lo++
		}
		it.Close()
	}
	return nil
}

// seek returns an iterator at the entry with the given index. The iterator may omit later entries.
//
// Badger would search every table, so a pass over a long log would take quadratic time. The prefix
// of the key range excludes the later tables, and the version of an earlier entry excludes the
// earlier ones. A wrong version can hide an entry, but never expose a replaced one.
func (l *Log) seek(txn *badger.Txn, index uint64) (*badger.Iterator, error) {
	key := ledger.AppendEntryKey(nil, index)
	var since uint64
	if hint, ok := l.versionHints.Load(index >> keyRangeBits); ok && hint.(versionHint).index <= index {
		since = hint.(versionHint).version - 1
	}
	for ; ; since = 0 {
		it, err := l.iterate(txn, badger.IteratorOptions{Prefix: key[:len(key)-keyRangeBytes], SinceTs: since})
		if err != nil {
			return nil, err
		}
		it.Seek(key)
		if isAt(it, index) {
			if since == 0 {
				l.versionHints.Store(index>>keyRangeBits, versionHint{index, it.Item().Version()})
			}
			return it, nil
		}
		it.Close()
		if since == 0 {
			return nil, fmt.Errorf("entry %d is missing: %w", index, ErrDamaged)
		}
	}
}

func isAt(it *badger.Iterator, index uint64) bool {
	if !it.Valid() {
		return false
	}
	at, ok := ledger.EntryKeyIndex(it.Item().Key())
	return ok && at == index
}
