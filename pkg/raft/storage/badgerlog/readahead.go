package badgerlog

import (
	"slices"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"
)

// readaheadBytes is the size of a transaction from which readahead saves more than it costs.
const readaheadBytes = 64 << 10

// adviseReadahead turns readahead off for a small transaction. With readahead, Linux caches a mapped
// file in large units, and writes a whole unit back for each changed byte.
func (l *Log) adviseReadahead(entries []badger.Entry) {
	l.commitMu.RLock() // only a commit replaces the files
	defer l.commitMu.RUnlock()
	fields := l.badger.fields.Load()
	if l.err() != nil || fields == nil || l.values == nil {
		return
	}
	bytes := 0
	large := slices.ContainsFunc(entries, func(e badger.Entry) bool {
		bytes += costBytes(len(e.Key), len(e.Value))
		return bytes >= readaheadBytes
	})
	for _, file := range fields.activeFiles() {
		if err := z.Madvise(file.Data, large); err != nil {
			l.logger.Debug("failed to set readahead", "err", err) // only an optimization
		}
	}
}
