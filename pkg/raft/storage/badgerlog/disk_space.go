package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/raft/memberfiles"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

const (
	ballastName        = "ballast"
	ballastFreeTimeout = 5 * time.Second
)

// space monitors free disk space. Badger writes through memory-mapped files, so a full disk causes
// SIGBUS, including on every restart. Batches are therefore rejected early enough to leave a
// reserve for flushes. Badger's background flushes have no hook for a check. If they exhaust the
// reserve, or another process fills the disk while they run, the process crashes without losing
// data.
type space struct {
	dir       string
	reserve   int64
	freeBytes func(dir string) (int64, error)

	recheckAfter time.Duration // how long check caches its result when space is plentiful
	cachedUntil  time.Duration // expiry of the cached result, as measured by clock
}

func usableBytes(dir string) (int64, error) { return memberfiles.FreeBytes(dir, disk.FreeBytes) }

// fullError returns ErrNoSpace. rest continues the sentence.
func (s *space) fullError(free, need int64, rest string) error {
	return fmt.Errorf("%w: %d bytes available in %s, need %d%s (`df` and `df -i` show the space and the inodes, also of %s/)",
		storage.ErrNoSpace, free, s.dir, need, rest, badgerDir)
}

// check returns ErrNoSpace if writing n bytes would use the reserve. A batch counts twice, because
// Badger writes it to its own WAL and then to a table. Only the appender calls check.
func (s *space) check(n int) error {
	now := clock()
	if now < s.cachedUntil {
		return nil
	}
	free, err := s.freeBytes(s.dir)
	if err != nil {
		return fmt.Errorf("failed to get free disk space: %w", err)
	}
	if need := s.reserve + 2*int64(n); free < need {
		return s.fullError(free, need, "")
	}
	if free > 16*s.reserve {
		s.cachedUntil = now + s.recheckAfter
	}
	return nil
}

// checkForShrink is like check, but for a write that frees space. Such a write may use up to half
// of the reserve; the other half is left for Badger.
func (s *space) checkForShrink() error { return s.checkForCopy(0) }

// checkForCopy is like checkForShrink, but for an operation that first copies n bytes.
func (s *space) checkForCopy(n int64) error {
	free, err := s.freeBytes(s.dir)
	if err != nil {
		return fmt.Errorf("failed to get free disk space: %w", err)
	}
	if need := s.reserve/2 + n; free < need {
		return s.fullError(free, need, " to update the log; free disk space")
	}
	return nil
}

// isLow reports whether free space is close to the reserve.
func (s *space) isLow() bool {
	free, err := s.freeBytes(s.dir)
	return err == nil && free < 2*s.reserve
}

// prepare runs during startup. It deletes the ballast if the disk is nearly full, and fails if
// the openBytes that startup writes still do not fit.
func (s *space) prepare(openBytes int64, warn func(msg string, args ...any)) error {
	free, err := s.freeBytes(s.dir)
	if err != nil {
		return fmt.Errorf("failed to get free disk space: %w", err)
	}
	path := filepath.Join(s.dir, ballastName)
	have, err := exists(path)
	if err != nil {
		return err
	}
	if free < max(s.reserve, openBytes) && have {
		warn("disk almost full; deleting ballast file; writes are rejected until disk space is freed",
			"dir", s.dir, "free", free, "reserve", s.reserve)
		if free, err = s.deleteBallast(path, free); err != nil {
			return err
		}
	}
	if free < openBytes {
		return s.fullError(free, openBytes, " to open the log; free disk space and restart")
	}
	return nil
}

// deleteBallast returns the free space once it includes the ballast's, or after ballastFreeTimeout.
// XFS, Btrfs and ZFS free the blocks of a deleted file in the background.
func (s *space) deleteBallast(path string, before int64) (free int64, err error) {
	info, err := os.Stat(path)
	if err == nil {
		err = os.Remove(path)
	}
	if err != nil {
		return 0, fmt.Errorf("failed to delete ballast file: %w", err)
	}
	for deadline := clock() + ballastFreeTimeout; ; time.Sleep(10 * time.Millisecond) {
		if free, err = s.freeBytes(s.dir); err != nil {
			return 0, fmt.Errorf("failed to get free disk space: %w", err)
		}
		if free-before >= info.Size()/2 || clock() >= deadline {
			return free, nil
		}
	}
}

// keepBallast creates the ballast file if the file is missing or too small. It reports whether it
// must be called again because there is not enough space yet.
func (s *space) keepBallast(ballast int64, warn func(msg string, args ...any)) (retry bool, err error) {
	path := filepath.Join(s.dir, ballastName)
	info, err := os.Stat(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return false, err
	}
	if ballast <= 0 || err == nil && info.Size() >= ballast {
		return false, nil
	}
	free, err := s.freeBytes(s.dir)
	if err != nil {
		return false, fmt.Errorf("failed to get free disk space: %w", err)
	}
	if free < s.reserve+2*ballast {
		return true, nil
	}
	if err := makeBallast(path, ballast); err != nil {
		// The log works without a ballast.
		warn("failed to create ballast file", "err", err)
	}
	return false, nil
}

func makeBallast(path string, n int64) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = disk.Allocate(f, n)
	if errors.Is(err, errors.ErrUnsupported) {
		err = zeros(f, n)
	}
	if err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		os.Remove(path)
	}
	return err
}

// filesIn lists the regular files in dir that have the given suffix, which may be empty. A missing
// directory has no files.
func filesIn(dir, ending string) ([]os.FileInfo, error) {
	list, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var out []os.FileInfo
	for _, d := range list {
		if !d.Type().IsRegular() || !strings.HasSuffix(d.Name(), ending) {
			continue
		}
		info, err := d.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue // deleted by Badger in the meantime
		}
		if err != nil {
			return nil, err
		}
		out = append(out, info)
	}
	return out, nil
}

// sizeOf returns the disk usage of the files in dir.
func sizeOf(dir string) (int64, error) {
	files, err := filesIn(dir, "")
	var n int64
	for _, f := range files {
		n += disk.UsedBytes(f)
	}
	return n, err
}
