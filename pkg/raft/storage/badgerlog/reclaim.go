package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4/options"

	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
)

// reclaim deletes the files that the log no longer needs (docs/internals/decisions.md, decision
// 0003).
func (s *sweeper) reclaim() error {
	l := s.log
	obsolete, err := l.findObsolete()
	if err != nil || obsolete == nil {
		return err
	}
	for logged := false; ; logged = true {
		err := l.checkReopen()
		if err == nil {
			return l.reopenWithout(obsolete)
		}
		if !logged {
			l.logger.Warn("failed to delete old entries; retrying", "dir", l.opt.Dir, "err", err)
		}
		if err := s.sleep(spaceRetry); err != nil {
			return err
		}
	}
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

// reopenWithout closes Badger, deletes the files and opens Badger again. Appends continue in the WAL
// meanwhile. A crash at any point leaves a database that every release can open.
func (l *Log) reopenWithout(obsolete *obsoleteFiles) error {
	l.dbMu.Lock()
	defer l.dbMu.Unlock()
	if l.err() != nil {
		return errStopped // closing is unsafe after a failed sync
	}
	if err := l.replaceDB(obsolete); err != nil {
		// Fail before unlocking, so that no caller uses the closed database.
		l.failInBackground(fmt.Errorf("failed to delete old entries: %w", err))
		return errStopped
	}
	return nil
}

func (l *Log) replaceDB(obsolete *obsoleteFiles) error {
	// Open has verified the tables, and each entry has a checksum. Another verification would make
	// the pause grow with the log.
	opt := l.opt.badgerOptions(l.db.Opts().Dir, l.badger).WithChecksumVerificationMode(options.NoVerification)
	if err := l.flushAndClose(); err != nil {
		return fmt.Errorf("failed to close Badger: %w", err)
	}
	if err := badgerview.DeleteTables(opt, obsolete.tables); err != nil {
		return err
	}
	for _, name := range obsolete.valueLogs {
		if err := os.Remove(filepath.Join(opt.Dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if err := deleteEmptyLogs(opt.Dir); err != nil {
		return err
	}
	newest, err := badgerview.NewestValueLog(opt.Dir)
	if err == nil && newest.Kept < newest.Bytes { // a closed file has no torn tail
		err = l.sealValueLog(newest.ID)
	}
	if err != nil {
		return err
	}
	db, err := openUnlocked(opt)
	if err != nil {
		return fmt.Errorf("failed to reopen Badger: %w", err)
	}
	l.useDB(db)
	return l.syncBadgerDir()
}
