package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

// reclaim deletes the value log files that hold only entries up to base, which must be durable
// (docs/internals/decisions.md, decision 0003).
func (s *sweeper) reclaim(base uint64) error {
	l := s.log
	names, bytes := l.obsoleteValueLogs(base)
	// Reopening Badger verifies all tables, so it must free a comparable amount.
	if len(names) == 0 || bytes < l.tableBytes()/4 {
		return nil
	}
	for logged := false; ; logged = true {
		if err := s.mayWrite(); err != nil {
			return err
		}
		err := l.checkReopen()
		if err == nil {
			// The log never runs Badger's garbage collector, whose statistics grow with each file.
			return l.reopenWithout(append(names, badgerview.DiscardName))
		}
		if !logged {
			l.logger.Warn("failed to delete old entries; retrying", "dir", l.opt.Dir, "err", err)
		}
		if err := s.sleep(spaceRetry); err != nil {
			return err
		}
	}
}

// obsoleteValueLogs returns the names and the disk usage of the files that reclaim may delete. The
// next compaction retries a file that cannot be read.
func (l *Log) obsoleteValueLogs(base uint64) (names []string, bytes int64) {
	dir := filepath.Join(l.opt.Dir, badgerDir)
	files, err := sealedValueLogs(dir)
	if err != nil {
		l.logger.Warn("failed to list Badger's value log", "dir", dir, "err", err)
	}
	for _, f := range files {
		obsolete, err := isObsolete(filepath.Join(dir, f.Name()), base)
		if err != nil {
			l.logger.Warn("failed to read a value log file; keeping the file", "dir", dir, "file", f.Name(), "err", err)
		}
		if obsolete {
			names = append(names, f.Name())
			bytes += disk.UsedBytes(f)
		}
	}
	return names, bytes
}

// tableBytes returns the size of Badger's tables. Only the sweeper calls it.
func (l *Log) tableBytes() (size int64) {
	for _, level := range l.db.Levels() {
		size += level.Size
	}
	return size
}

// checkReopen verifies that Badger has the disk space to close, and the file descriptors to open.
func (l *Log) checkReopen() error {
	need, err := l.flushBytes()
	if err != nil {
		return err
	}
	// Unlike closeBadger, this accepts half of the reserve, as the drainer does: a log that has
	// reached the reserve can free space only by deleting these files.
	if err := l.space.checkForCopy(max(need-l.space.reserve/2, 0)); err != nil {
		return err
	}
	return l.usable(filepath.Join(l.opt.Dir, badgerDir))
}

// reopenWithout closes Badger, deletes the named files and opens Badger again. Appends continue in
// the WAL meanwhile. A crash at any point leaves a valid database, because only keys up to the base
// refer to the files.
func (l *Log) reopenWithout(names []string) error {
	l.dbMu.Lock()
	defer l.dbMu.Unlock()
	if l.err() != nil {
		return errStopped // closing is unsafe after a failed sync
	}
	l.resumeCompactors()
	if err := l.replaceDB(names); err != nil {
		// Fail before unlocking, so that no caller uses the closed database.
		l.failInBackground(fmt.Errorf("failed to delete old entries: %w", err))
		return errStopped
	}
	return nil
}

func (l *Log) replaceDB(without []string) error {
	opt := l.db.Opts()
	tableBytes := l.tableBytes()
	if err := l.flushAndClose(); err != nil {
		return fmt.Errorf("failed to close Badger: %w", err)
	}
	for _, name := range without {
		if err := os.Remove(filepath.Join(opt.Dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	newest, err := badgerview.NewestValueLog(opt.Dir)
	if err == nil && newest.Kept < newest.Bytes { // a closed file has no torn tail
		err = l.sealValueLog(newest.ID)
	}
	if err != nil {
		return err
	}
	// The flush has added a table, so the reopened database may start a compaction at once.
	opt = l.opt.badgerOptions(opt.Dir, l.badger)
	if l.space.isLow() && l.space.checkForCopy(tableBytes) != nil {
		opt = withoutMerges(opt)
	}
	db, err := openUnlocked(opt)
	if err != nil {
		return fmt.Errorf("failed to reopen Badger: %w", err)
	}
	l.useDB(db)
	return l.syncBadgerDir()
}
