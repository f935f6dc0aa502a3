package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/dgraph-io/badger/v4"
)

// leftOpen maps the path of each database that a full disk kept from closing to its openDB. Such a
// database holds Badger's directory lock, so the next Open in this process must close it first.
var leftOpen sync.Map

type openDB struct {
	db  *badger.DB
	dir os.FileInfo // the path may later name another directory
}

// flushBytes returns the free space that Badger needs to write its memtables to tables.
func (l *Log) flushBytes() (int64, error) {
	wals, err := badgerWALBytes(filepath.Join(l.opt.Dir, badgerDir))
	return wals + l.opt.MemTableBytes/4, err
}

// closeIfSpace closes Badger, unless the disk is full. Badger cannot close without a flush and may
// start a compaction, and both cause SIGBUS on a full disk. Skipping the flush loses nothing,
// because each transaction was synced. It also keeps the ballast for the next start.
func (l *Log) closeIfSpace() error {
	path := filepath.Join(l.opt.Dir, badgerDir)
	dir, statErr := os.Stat(path)
	if errors.Is(statErr, os.ErrNotExist) {
		return l.db.Close() // no later Open can use this database
	}
	need, sizeErr := l.flushBytes()
	free, freeErr := l.space.free(l.opt.Dir)
	err := errors.Join(statErr, sizeErr, freeErr)
	if err == nil && free >= max(need, l.space.reserve) {
		return l.db.Close()
	}
	leftOpen.Store(path, openDB{db: l.db, dir: dir})
	if err != nil {
		return fmt.Errorf("failed to check disk space for Badger's flush: %w", err)
	}
	l.logger.Warn("disk is full; Badger's flush is deferred to the next start", "dir", l.opt.Dir, "free", free)
	return nil
}

// closeLeftOpen closes the database that closeIfSpace left open in this directory, if any. The
// caller holds the data directory lock.
func (l *Log) closeLeftOpen() error {
	path := filepath.Join(l.opt.Dir, badgerDir)
	found, ok := leftOpen.Load(path)
	if !ok {
		return nil
	}
	left := found.(openDB)
	dir, err := os.Stat(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if !os.SameFile(dir, left.dir) { // a flush would write into the replacement directory
		leftOpen.Delete(path)
		return nil
	}
	if err := l.ensureFlushSpace(0); err != nil {
		return err
	}
	leftOpen.Delete(path)
	if err := left.db.Close(); err != nil {
		return fmt.Errorf("failed to close Badger after a full disk: %w", err)
	}
	return nil
}
