package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/datadir"
)

const (
	// nameLayout is the time layout of the names of rotated backups.
	nameLayout = "coordd-20060102T150405.000Z.snap"
	// lockTimeout keeps a suspended run from blocking all later backups.
	lockTimeout      = 30 * time.Second
	lockPollInterval = 20 * time.Millisecond
)

// ToDirectory saves a verified snapshot in dir, and deletes old backups until keep remain, plus
// the newest backup of each other cluster. If only a deletion fails, ToDirectory returns both the
// summary and the error.
func (s *Saver) ToDirectory(ctx context.Context, dir string, keep int) (*datadir.SnapshotSummary, error) {
	lock, err := os.Open(dir)
	if err != nil {
		return nil, files.Explain(err)
	}
	defer lock.Close()
	if err := s.awaitLock(ctx, lock); err != nil {
		return nil, err
	}
	sweep(dir, isRotated, s.Warn)
	// Listing precedes the download, so that a run never deletes the result of a later run.
	old, err := s.listRotated(ctx, dir)
	if err != nil {
		return nil, err
	}
	path := filepath.Join(dir, time.Now().UTC().Format(nameLayout))
	old = slices.DeleteFunc(old, func(c candidate) bool { return c.Path == path }) // save replaces this file
	saved, err := s.save(ctx, path)
	if isFull(err) {
		if identifyErr := s.identify(ctx); identifyErr != nil {
			return nil, errors.Join(err, identifyErr)
		}
		// Delete what a successful run would delete, except for the newest backup.
		if excess := expired(old, s.clusterID, s.index, keep-1); len(excess) > 0 {
			s.Warn(fmt.Sprintf("%s is full; deleting old backups before the next attempt", dir))
			if err := removeAll(excess); err != nil {
				s.Warn(err.Error())
			}
			saved, err = s.save(ctx, path)
		}
	}
	if isFull(err) {
		var errno syscall.Errno
		errors.As(err, &errno) // the full error has advice for a node
		return nil, fmt.Errorf(
			"failed to save another backup in %s: %w; the volume must hold --keep backups, and at least two", dir, errno)
	}
	if err != nil {
		return nil, err
	}
	return saved, s.prune(old, saved, keep)
}

// awaitLock lets concurrent runs take turns where the file system allows that. A run without the
// lock is safe, but may leave extra backups for the next run to delete.
func (s *Saver) awaitLock(ctx context.Context, dir *os.File) error {
	timeout := time.After(lockTimeout)
	for {
		if acquired, err := tryLock(dir); acquired || err != nil {
			return nil
		}
		select {
		case <-time.After(lockPollInterval):
		case <-timeout:
			s.Warn(fmt.Sprintf("another process has locked %s for %v; continuing without the lock",
				dir.Name(), lockTimeout))
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// candidate is an intact or damaged backup that takes part in the rotation.
type candidate struct {
	File
	created time.Time
}

// newCandidate dates a backup by the earlier of its name and its modification time. A fast clock
// advances the first, and copying advances the second.
func newCandidate(file File) (candidate, error) {
	created, err := time.Parse(nameLayout, filepath.Base(file.Path))
	if err != nil {
		return candidate{}, err
	}
	info, err := os.Stat(file.Path)
	if err != nil {
		return candidate{}, err
	}
	if info.ModTime().Before(created) {
		created = info.ModTime()
	}
	return candidate{file, created}, nil
}

// listRotated verifies the rotated backups, and omits files with unknown contents.
func (s *Saver) listRotated(ctx context.Context, dir string) (found []candidate, err error) {
	all, err := list(ctx, dir, func(entry fs.DirEntry) bool {
		return entry.Type().IsRegular() && isRotated(entry.Name())
	})
	if err != nil {
		return nil, err
	}
	for _, file := range all {
		if file.Status == Damaged {
			s.Warn(file.Problem)
		} else if !file.Status.isIntact() {
			s.Warn(fmt.Sprintf("keeping the %s file: %s", file.Status, file.Problem))
			continue
		}
		c, err := newCandidate(file)
		if err == nil {
			found = append(found, c)
		} else if !errors.Is(err, fs.ErrNotExist) {
			s.Warn(fmt.Sprintf("keeping the %s file: %v", Unreadable, err))
		}
	}
	return found, nil
}

// prune deletes the old backups that saved makes redundant, and reports signs of lost data.
func (s *Saver) prune(old []candidate, saved *datadir.SnapshotSummary, keep int) error {
	own, err := newCandidate(File{Path: saved.File, ClusterID: saved.ClusterID, Index: saved.Index, Status: Valid})
	if errors.Is(err, fs.ErrNotExist) { // a later run has already pruned the directory
		return nil
	}
	if err != nil {
		return err
	}
	all := append(old, own)
	for _, newest := range newestPerCluster(all) {
		if newest.ClusterID != own.ClusterID {
			s.Warn(fmt.Sprintf(
				"the cluster ID has changed from %s to %s; keeping %s, the newest backup of the other cluster",
				newest.ClusterID, own.ClusterID, newest.Path))
		} else if newest.Index > own.Index {
			s.Warn(fmt.Sprintf("%s has index %d, but the cluster is at index %d; a cluster that was "+
				"started from disk copies reissues fencing tokens", newest.Path, newest.Index, own.Index))
		}
	}
	return removeAll(slices.DeleteFunc(expired(all, own.ClusterID, own.Index, keep), func(c candidate) bool {
		return c.Path == own.Path
	}))
}

// expired returns the backups beyond the keep most useful ones, except for the newest backup of
// each cluster. Backups beyond the cluster's current index predate a start from disk copies, and
// count as those of another cluster.
func expired(all []candidate, clusterID string, index uint64, keep int) []candidate {
	isOtherHistory := func(c candidate) bool { return c.ClusterID != clusterID || c.Index > index }
	rank := func(c candidate) int {
		switch {
		case !c.Status.isIntact():
			return 2
		case isOtherHistory(c):
			return 1
		}
		return 0
	}
	sorted := slices.SortedFunc(slices.Values(all), func(a, b candidate) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), newestFirst(a, b))
	})
	current := slices.DeleteFunc(slices.Clone(all), isOtherHistory)
	protected := append(newestPerCluster(all), newestPerCluster(current)...)
	return slices.DeleteFunc(sorted[min(keep, len(sorted)):], func(c candidate) bool {
		return slices.Contains(protected, c)
	})
}

// newestPerCluster returns the newest intact backup of each cluster, or the newest damaged one if
// the cluster has no other.
func newestPerCluster(all []candidate) (newest []candidate) {
	sorted := slices.SortedFunc(slices.Values(all), newestFirst)
	seen := make(map[string]bool)
	for _, intact := range []bool{true, false} {
		for _, c := range sorted {
			if c.Status.isIntact() == intact && c.ClusterID != "" && !seen[c.ClusterID] {
				seen[c.ClusterID] = true
				newest = append(newest, c)
			}
		}
	}
	return newest
}

// newestFirst orders backups by log index, which no clock affects. The time only orders backups of
// the same state.
func newestFirst(a, b candidate) int {
	return cmp.Or(cmp.Compare(b.Index, a.Index), b.created.Compare(a.created), cmp.Compare(b.Path, a.Path))
}

// removeAll continues after a failure, so that one protected file cannot fill the volume.
func removeAll(backups []candidate) error {
	var errs []error
	for _, c := range backups {
		if err := remove(c.Path); err != nil {
			errs = append(errs, fmt.Errorf("failed to delete an old snapshot: %w", err))
		}
	}
	return errors.Join(errs...)
}

func isRotated(name string) bool {
	_, err := time.Parse(nameLayout, name)
	return err == nil
}

func isFull(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }
