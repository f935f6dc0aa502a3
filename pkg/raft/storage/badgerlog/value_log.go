package badgerlog

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// valueLogThreshold is the size from which Badger stores a value in its value log, and so writes it
// once instead of twice. The record must stay below the threshold, because the sweeper deletes
// value log files.
const valueLogThreshold = ledger.EncodedRecordBytes + 1

// inValueLog reports whether Badger writes value to its value log.
func inValueLog(value []byte) bool { return len(value) >= valueLogThreshold }

// sealedValueLogs lists the value log files in dir, except for the newest, which Badger still
// writes to.
func sealedValueLogs(dir string) ([]os.FileInfo, error) {
	files, err := filesIn(dir, badgerview.ValueLogSuffix)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	// The names are numbers, padded to six digits.
	slices.SortFunc(files, func(a, b os.FileInfo) int {
		return cmp.Or(cmp.Compare(len(a.Name()), len(b.Name())), cmp.Compare(a.Name(), b.Name()))
	})
	return files[:len(files)-1], nil
}

// sealValueLog creates an empty successor for the newest value log file. While opening, Badger
// truncates the newest file at its first corrupt value, even if intact values follow.
func (l *Log) sealValueLog(id uint32) error {
	dir := filepath.Join(l.opt.Dir, badgerDir)
	l.logger.Warn("value log file has a corrupt value; keeping the values after it",
		"file", badgerview.ValueLogPath(dir, id))
	header := func(f *os.File) error { return zeros(f, badgerview.FileHeaderBytes) }
	if err := files.Replace(badgerview.ValueLogPath(dir, id+1), header); err != nil {
		return fmt.Errorf("failed to create a value log file: %w", err)
	}
	return nil
}

// isObsolete reports whether all entries in a sealed value log file are at or below base. A file
// with an unreadable value is never obsolete, because its later values may still be in use.
func isObsolete(path string, base uint64) (bool, error) {
	return badgerview.AllKeys(path, func(key []byte) bool {
		index, isEntry := ledger.EntryKeyIndex(key)
		return isEntry && index <= base
	})
}
