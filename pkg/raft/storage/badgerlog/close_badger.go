package badgerlog

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/dgraph-io/ristretto/v2/z"
)

// flushBytes returns the free space that Badger needs to write its memtables to tables.
func (l *Log) flushBytes() (int64, error) {
	wals, err := badgerWALBytes(filepath.Join(l.opt.Dir, badgerDir))
	return wals + l.opt.MemTableBytes/4, err
}

// closeBadger releases Badger's files, goroutines and directory lock. No transaction may be running.
func (l *Log) closeBadger() error {
	if l.db.IsClosed() { // the sweeper failed to reopen Badger
		return nil
	}
	l.badger.onError(func(err error) { _ = l.fail(err) })
	// A flush deletes Badger's WAL, which is unsafe after a failed sync.
	if l.err() != nil {
		return l.closeWithoutFlush()
	}
	need, sizeErr := l.flushBytes()
	free, freeErr := l.space.freeBytes(l.opt.Dir)
	if err := errors.Join(sizeErr, freeErr); err != nil {
		return errors.Join(fmt.Errorf("failed to check disk space for Badger's flush: %w", err), l.closeWithoutFlush())
	}
	if free < max(need, l.space.reserve) { // a flush could cause SIGBUS
		l.logger.Warn("disk is full; Badger's flush is deferred to the next start", "dir", l.opt.Dir, "free", free)
		return l.closeWithoutFlush()
	}
	return l.flushAndClose()
}

// flushAndClose closes Badger. Badger only logs a failed flush, which makes the log fail.
func (l *Log) flushAndClose() error {
	err := inOneLine(l.db.Close())
	if fields := l.badger.fields.Swap(nil); fields != nil {
		err = errors.Join(err, release(fields.drainSealed()))
	}
	return errors.Join(err, l.err())
}

// closeWithoutFlush leaves Badger's WAL and value log for the next Open, as a crash would. No data
// is lost, because each transaction was synced.
func (l *Log) closeWithoutFlush() error {
	fields := l.badger.fields.Load()
	fields.sealActive()
	releaseErr := release(fields.valueFiles())
	err := inOneLine(l.db.Close())
	return errors.Join(releaseErr, err, release(fields.drainSealed()))
}

// release closes memtable or value log files. Badger's own Close would retry a failed sync, and
// ignores a released file. No transaction may run afterwards.
func release(files []*z.MmapFile) error {
	var errs []error
	for _, f := range files {
		if f.Fd != nil {
			errs = append(errs, z.Munmap(f.Data), f.Fd.Close())
			*f = z.MmapFile{}
		}
	}
	return errors.Join(errs...)
}
