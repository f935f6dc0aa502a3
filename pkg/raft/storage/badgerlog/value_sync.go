package badgerlog

import (
	"fmt"
	"reflect"
	"sync"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/ristretto/v2/z"

	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

// valueSyncer syncs the newest value log file in Badger's place. Badger syncs the file while its
// pages are mapped, which costs a TLB flush for each page (docs/internals/decisions.md, decision
// 0010). Badger still syncs a full file before it starts the next one.
type valueSyncer struct {
	mu     *sync.RWMutex // protects files and newest
	files  reflect.Value // map[uint32]*logFile
	newest reflect.Value // uint32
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
	return &valueSyncer{mu: mu.Addr().Interface().(*sync.RWMutex), files: m.values, newest: newest}
}

// sync makes the values of the committed transactions durable. No other transaction may write values
// meanwhile.
func (s *valueSyncer) sync(syncFile func(*z.MmapFile) error) error {
	if s == nil {
		return nil
	}
	s.mu.RLock()
	f := field(s.files.MapIndex(s.newest), "MmapFile").Interface().(*z.MmapFile)
	s.mu.RUnlock()
	err := disk.DropMappedPages(f.Data)
	if err == nil {
		err = syncFile(f)
	}
	if err != nil {
		return fmt.Errorf("failed to sync value log file %s: %w", f.Fd.Name(), err)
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
