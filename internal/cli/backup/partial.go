package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/datadir"
)

const (
	partialSuffix = ".partial"
	// abandonedAfter is the idle time after which a partial file counts as abandoned on a file
	// system without locks.
	abandonedAfter = time.Hour
)

// partialName captures the final name of a partial file. Releases up to 0.3.0 add no number.
var partialName = regexp.MustCompile(`^(.+?)(?:~[0-9]+)?\.partial$`)

// errPartialLost occurs if hosts share a directory but not their locks.
var errPartialLost = errors.New("another process deleted the unfinished file")

// tryLock is a variable so that tests can simulate file systems without locks.
var tryLock = datadir.TryLock

// withPartial passes a new file next to path to use, and deletes the file unless use renames it.
// The file's lock shows other runs that the file is in use.
func withPartial(path string, use func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+"~*"+partialSuffix)
	if err != nil {
		return files.Explain(err)
	}
	_, _ = tryLock(f) // without a lock, the modification time protects the file
	err = use(f)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESTALE) {
		err = fmt.Errorf("%w: %w", errPartialLost, err)
	}
	if closeErr := f.Close(); !errors.Is(closeErr, os.ErrClosed) {
		err = errors.Join(err, closeErr)
	}
	return errors.Join(err, remove(f.Name()))
}

// commit gives a synced partial file its final name. Closing comes first, because network file
// systems and object stores may report a failed write only then.
func commit(f *os.File, path string) error {
	if err := f.Close(); err != nil {
		return err
	}
	return files.Rename(f.Name(), path)
}

// sweep deletes the partial files that killed runs left in dir, if matches accepts the final name.
func sweep(dir string, matches func(name string) bool, warn func(string)) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		warn(fmt.Sprintf("failed to list unfinished files: %v", files.Explain(err)))
	}
	for _, entry := range entries {
		name := partialName.FindStringSubmatch(entry.Name())
		if name == nil || !matches(name[1]) || !entry.Type().IsRegular() {
			continue
		}
		if err := removeAbandoned(filepath.Join(dir, entry.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			warn(fmt.Sprintf("failed to delete an unfinished file: %v", files.Explain(err)))
		}
	}
}

// sweepFile deletes the abandoned partial files of one path.
func sweepFile(path string, warn func(string)) {
	sweep(filepath.Dir(path), func(name string) bool { return name == filepath.Base(path) }, warn)
}

func removeAbandoned(path string) error {
	info, err := os.Lstat(path)
	if err != nil {
		return err
	}
	abandoned := time.Since(info.ModTime()) > abandonedAfter // applies if the lock's state is unknown
	if f, err := os.OpenFile(path, os.O_RDWR, 0); err == nil {
		defer f.Close()
		if acquired, err := tryLock(f); err == nil {
			abandoned = acquired
		}
	}
	if !abandoned {
		return nil
	}
	return os.Remove(path)
}

// remove deletes a file, which another run may already have deleted.
func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// contents returns a reader of f from offset 0.
func contents(f *os.File) io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }

// syncAndVerify makes a partial file durable, and verifies what was written.
func syncAndVerify(ctx context.Context, f *os.File, name string) (*datadir.SnapshotSummary, error) {
	if err := f.Sync(); err != nil {
		return nil, err
	}
	return datadir.Verify(ctx, contents(f), name)
}
