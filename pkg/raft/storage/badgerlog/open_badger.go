package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
)

// Each start adds a table, which needs a file descriptor and slows reads until the log is compacted.
// Open therefore merges small tables once there are maxSmallTables of them.
const (
	smallTableBytes = 64 << 10
	maxSmallTables  = 32
)

// checkMemtableFits rejects a file that this log cannot have written. Badger ends the process if a
// memtable exceeds its size by 30 %. The last transaction of a valid one adds less than 25 %.
func (l *Log) checkMemtableFits(bytes int64) error {
	if bytes <= l.opt.MemTableBytes*129/100 {
		return nil
	}
	return l.rejectBadger(fmt.Errorf("a memtable file holds %d bytes, but the memtable size is %d",
		bytes, l.opt.MemTableBytes))
}

// prepareBadger syncs Badger's files, and makes the changes that the inspection has planned.
func (l *Log) prepareBadger(opt badger.Options, in *inspection) error {
	if err := resync(opt.Dir); err != nil {
		return err
	}
	if in.seal != 0 {
		if err := l.sealValueLog(in.seal); err != nil {
			return err
		}
	}
	if in.unflushedTable != 0 {
		l.logger.Warn("repeating a failed flush; the log is complete", "dir", l.opt.Dir, "table", in.unflushedTable)
		if err := badgerview.DeleteTables(opt, []uint64{in.unflushedTable}); err != nil {
			return err
		}
	}
	if n := len(in.smallTables); n < maxSmallTables || l.space.checkForCopy(int64(n)*smallTableBytes) != nil {
		return nil
	}
	return badgerview.MergeTables(opt, in.smallTables)
}

// openBadger opens the database that the inspection has accepted.
func (l *Log) openBadger(path string, in *inspection) (err error) {
	opt := l.opt.badgerOptions(path, l.badger)
	if err := l.prepareBadger(opt, in); err != nil {
		return err
	}
	memtables, err := filesIn(path, badgerview.MemtableSuffix)
	if err != nil {
		return err
	}
	// badger.Open queues all of them for a flush, and would wait forever if the first flush failed.
	opt.NumMemtables = max(opt.NumMemtables, len(memtables))
	defer func() {
		if r := recover(); r != nil {
			err = l.rejectBadger(fmt.Errorf("badger: %v", r))
		}
	}()
	// Open returns errors from this point through the replay, so Fatal is not called.
	l.badger.onError(func(err error) { _ = l.fail(err) })
	db, err := openUnlocked(opt)
	switch {
	case errors.Is(err, os.ErrPermission), errors.Is(err, ErrInUse):
		return err
	case err != nil:
		return l.rejectBadger(err)
	}
	l.useDB(db)
	if err := l.err(); err != nil {
		return l.rejectBadger(err)
	}
	return nil
}

// useDB makes a newly opened database the log's.
func (l *Log) useDB(db *badger.DB) {
	fields := fieldsOf(db)
	l.db = db
	l.versionHints.Clear() // forgets the compacted ranges
	l.values = takeOverValueSyncs(fields)
	l.badger.fields.Store(fields)
}

// spareFiles is the number of file descriptors that Badger needs in addition to its existing files.
const spareFiles = 16

// usable verifies that all of Badger's files can be open at the same time. Otherwise Badger would
// modify the files that it can open, return an untyped error, and wait forever for a table that it
// cannot create.
func (l *Log) usable(path string) error {
	files, err := filesIn(path, "")
	if err != nil {
		return err
	}
	var open []*os.File
	defer func() {
		for _, f := range open {
			_ = f.Close() // the file was not modified
		}
	}()
	for i := range len(files) + spareFiles {
		name, flag := l.opt.Dir, os.O_RDONLY
		if i < len(files) {
			name, flag = filepath.Join(path, files[i].Name()), os.O_RDWR
		}
		f, err := os.OpenFile(name, flag, 0)
		if err != nil {
			return err
		}
		open = append(open, f)
	}
	return nil
}

// badgerLockTimeout is how long to wait for Badger's directory lock. This process already holds the
// data directory lock, so the holder cannot be another coordd. Either a Badger tool holds the lock
// and will not release it, or the lock is left over from a log that this process has just closed.
// Badger unlocks by closing the file, but a child process started in the meantime holds a duplicate
// descriptor until its exec completes, and the kernel resumes the parent before closing the
// duplicates.
const badgerLockTimeout = 2 * time.Second

// awaitBadgerLock returns an ErrInUse error if the database stays open in a process that ignores the
// data directory lock, such as a Badger tool.
func awaitBadgerLock(path string) error {
	f, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	for began := time.Now(); time.Since(began) <= badgerLockTimeout; time.Sleep(10 * time.Millisecond) {
		free, err := tryLock(f)
		if err != nil {
			return nil // Badger reports a file system that cannot lock a directory
		}
		if free {
			return unlock(f)
		}
	}
	return inUse(path, readPID(filepath.Join(path, badgerview.PIDName)))
}

// openUnlocked opens the database once Badger's lock is free.
func openUnlocked(opt badger.Options) (*badger.DB, error) {
	if err := awaitBadgerLock(opt.Dir); err != nil {
		return nil, err
	}
	db, err := badger.Open(opt)
	return db, inOneLine(err)
}
