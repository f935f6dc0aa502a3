package badgerlog

import (
	"fmt"

	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

// valueSyncer syncs the value log in Badger's place. Badger syncs a file while its pages are mapped,
// which costs a TLB flush for each page, and only logs a failure.
type valueSyncer struct {
	fields *badgerFields
	first  uint32 // the oldest file that can have unsynced values
}

// takeOverValueSyncs must be called before the first transaction. It returns nil, and leaves the
// syncs to Badger, if the program links a version of Badger with different fields.
func takeOverValueSyncs(fields *badgerFields) *valueSyncer {
	newest, ok := fields.disableValueSyncs()
	if !ok {
		return nil
	}
	return &valueSyncer{fields: fields, first: newest}
}

// sync makes the values of the committed transactions durable. No other transaction may write values
// meanwhile.
func (s *valueSyncer) sync(syncFile func(*z.MmapFile) error) error {
	if s == nil {
		return nil
	}
	files, newest, err := s.fields.valueFilesFrom(s.first)
	if err != nil {
		return err
	}
	s.first = newest
	for _, f := range files {
		err := disk.DropMappedPages(f.Data)
		if err == nil {
			err = syncFile(f)
		}
		if err != nil {
			return fmt.Errorf("failed to sync value log file %s: %w", f.Fd.Name(), err)
		}
	}
	return nil
}

// syncValues persists the values of the last transaction. A failed sync fails the log at once, so
// that no other goroutine retries it by closing Badger.
func (l *Log) syncValues() error {
	if err := l.err(); err != nil {
		return err
	}
	err := l.values.sync(l.opt.syncValues)
	if err != nil {
		l.badger.report(err)
	}
	return err
}
