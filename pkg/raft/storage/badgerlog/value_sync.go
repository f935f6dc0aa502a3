package badgerlog

import (
	"fmt"
	"reflect"
	"sync"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

// valueSyncer syncs the value log in Badger's place. Badger syncs a file while its pages are mapped,
// which costs a TLB flush for each page (docs/internals/decisions.md, decision 0010).
type valueSyncer struct {
	mu     *sync.RWMutex // protects files and newest
	files  reflect.Value // map[uint32]*logFile
	newest reflect.Value // uint32
	first  uint32        // the oldest file that can have unsynced values
}

// takeOverValueSyncs must be called before the first transaction. It returns nil, and leaves the
// syncs to Badger, if the program links a version of Badger with different fields.
func takeOverValueSyncs(db *badger.DB, m *memtables) *valueSyncer {
	if m == nil {
		return nil
	}
	log := field(reflect.ValueOf(db), "vlog").Addr()
	mu, newest, opt := field(log, "filesLock"), field(log, "maxFid"), field(log, "opt")
	if !hasType(mu, reflect.TypeFor[sync.RWMutex]()) || !hasType(newest, reflect.TypeFor[uint32]()) ||
		!hasType(opt, reflect.TypeFor[badger.Options]()) {
		return nil
	}
	opt.Addr().Interface().(*badger.Options).SyncWrites = false // the memtables have their own copy
	return &valueSyncer{mu: mu.Addr().Interface().(*sync.RWMutex), files: m.values, newest: newest,
		first: uint32(newest.Uint())}
}

// sync makes the values of the committed transactions durable. No other transaction may write values
// meanwhile.
func (s *valueSyncer) sync(syncFile func(*z.MmapFile) error) error {
	if s == nil {
		return nil
	}
	for _, f := range s.unsynced() {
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

// unsynced returns the files that Badger can have written since the last call.
func (s *valueSyncer) unsynced() (files []*z.MmapFile) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	newest := uint32(s.newest.Uint())
	for id := s.first; id <= newest; id++ {
		files = append(files, mappedFile(s.files.MapIndex(reflect.ValueOf(id))))
	}
	s.first = newest
	return files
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
