package badgerlog

import (
	"errors"
	"fmt"
	"path/filepath"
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
	err := l.db.Close()
	if m := l.badger.memtables.Swap(nil); m != nil {
		err = errors.Join(err, m.closeFiles())
	}
	return errors.Join(err, l.err())
}

// closeWithoutFlush leaves Badger's WAL and value log for the next Open, as a crash would. No data
// is lost, because each transaction was synced.
func (l *Log) closeWithoutFlush() error {
	m := l.badger.memtables.Load()
	if m == nil {
		return errors.New("this version of Badger cannot close without a flush; restart the process to release its files")
	}
	m.sealActive()
	releaseErr := m.releaseValueLog()
	err := l.db.Close()
	return errors.Join(releaseErr, err, m.closeFiles())
}
