package badgerview

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"
	"github.com/dgraph-io/badger/v4/y"
	"github.com/dgraph-io/ristretto/v2/z"
)

// Flags of a stored value, which Badger does not export.
const (
	flagDeleted        = 1 << 0
	flagPointer        = 1 << 1
	flagTransaction    = 1 << 6
	flagTransactionEnd = 1 << 7
)

// View is a read-only database. It is not safe for concurrent use.
type View struct {
	// Unflushed is the ID of the newest table if the View lacks it, and otherwise 0. Badger deletes
	// a new table after a failed sync of the manifest, which may still list the table. badger.Open
	// rejects such a database, although the memtable remains.
	Unflushed uint64
	// UnflushedErr is the error from opening that table.
	UnflushedErr error
	// MemtableBytes is the memory that Badger needs to load the largest memtable file.
	MemtableBytes int64

	dir       string
	levelZero []*table.Table
	sources   []func() y.Iterator // one for each table and memtable
	mappings  [][]byte
	valueLogs map[uint32]*valueLog
	buf       []byte
}

// Open verifies everything that badger.Open verifies. A missing directory is an empty database. The
// database must be neither encrypted nor compressed, and no process may write to it.
func Open(opt badger.Options) (*View, error) {
	v := &View{dir: opt.Dir, valueLogs: map[uint32]*valueLog{}}
	if err := v.load(opt); err != nil {
		return nil, errors.Join(err, v.Close())
	}
	return v, nil
}

func (v *View) load(opt badger.Options) error {
	if err := v.loadTables(opt); err != nil {
		return err
	}
	if err := checkKeyRegistry(v.dir); err != nil {
		return fmt.Errorf("failed to read %s: %w", badger.KeyRegistryFileName, err)
	}
	tables := len(v.sources)
	if err := eachLogFile(v.dir, memtableName, v.loadMemtable); err != nil {
		return err
	}
	if v.Unflushed != 0 && len(v.sources) == tables {
		return v.UnflushedErr
	}
	return eachLogFile(v.dir, valueLogName, v.openValueLog)
}

func checkKeyRegistry(dir string) (err error) {
	defer recoverAsError(&err)
	_, err = badger.OpenKeyRegistry(badger.KeyRegistryOptions{Dir: dir, ReadOnly: true})
	return err
}

// recoverAsError converts a panic, with which Badger reports some kinds of corruption.
func recoverAsError(err *error) {
	if r := recover(); r != nil {
		*err = fmt.Errorf("%.200s", fmt.Sprint(r))
	}
}

// mapFile maps f until the View is closed.
func (v *View) mapFile(f *os.File, size int64) ([]byte, error) {
	data, err := z.Mmap(f, false, size)
	if err != nil {
		return nil, os.NewSyscallError("mmap", err)
	}
	v.mappings = append(v.mappings, data)
	return data, nil
}

// eachLogFile calls f for the files whose names have the format. It skips empty files, which a
// crash can leave behind and the caller must delete before Badger opens the directory.
func eachLogFile(dir, format string, f func(id uint32, path string) error) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	for _, entry := range entries {
		number, matches := strings.CutSuffix(entry.Name(), filepath.Ext(format))
		if !matches {
			continue
		}
		path := filepath.Join(dir, entry.Name())
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		if info.Size() == 0 {
			continue
		}
		id, err := strconv.ParseUint(number, 10, 32)
		if err != nil || fmt.Sprintf(format, id) != entry.Name() {
			return fmt.Errorf("invalid file name %s", entry.Name())
		}
		if err := f(uint32(id), path); err != nil {
			return fmt.Errorf("failed to read %s: %w", entry.Name(), err)
		}
	}
	return nil
}

// Ascend calls f for each key from the given one, in order, until f returns false. The key is valid
// during that call, and the result of value until value is called again.
func (v *View) Ascend(from []byte, f func(key []byte, value func() ([]byte, error)) bool) error {
	if len(v.sources) == 0 {
		return nil
	}
	var iterators []y.Iterator
	for _, source := range v.sources {
		iterators = append(iterators, source())
	}
	it := table.NewMergeIterator(iterators, false)
	value := func() ([]byte, error) {
		stored := it.Value()
		if stored.Meta&flagPointer != 0 {
			return v.readValueLog(stored.Value)
		}
		return stored.Value, nil
	}
	var previous []byte
	for it.Seek(y.KeyWithTs(from, math.MaxUint64)); it.Valid(); it.Next() {
		key := y.ParseKey(it.Key())
		if bytes.Equal(key, previous) { // an older version
			continue
		}
		previous = append(previous[:0], key...)
		if it.Value().Meta&flagDeleted == 0 && !f(key, value) {
			break
		}
	}
	return it.Close()
}

// Close releases the files.
func (v *View) Close() error {
	var errs []error
	for _, data := range v.mappings {
		errs = append(errs, z.Munmap(data))
	}
	v.mappings = nil
	v.sources = nil
	v.valueLogs = nil
	return errors.Join(errs...)
}
