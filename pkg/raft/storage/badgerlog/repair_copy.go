package badgerlog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

// repairCopyDir holds the log's files as Open found them, while the member is in recovery. The repair
// deletes the intact entries after the damage, and no other member may have those entries.
const repairCopyDir = "before-repair"

// copyBeforeRepair creates the copy, unless an earlier start of the same recovery has done so.
func (l *Log) copyBeforeRepair() error {
	dir := l.opt.Dir
	path := filepath.Join(dir, repairCopyDir)
	if have, err := exists(path); have || err != nil {
		return err
	}
	temp := path + ".new"
	if err := os.RemoveAll(temp); err != nil {
		return err
	}
	names, bytes, err := logFiles(dir)
	if err != nil {
		return err
	}
	if err := l.space.checkForCopy(bytes + 2*l.space.reserve + l.opt.walBytes()); err != nil {
		// The copy must not use the space that the member needs to recover from the leader.
		l.logger.Error("repairing the log without a copy of its files", "dir", dir, "err", err)
		return nil
	}
	if err := copyFiles(temp, dir, names); err != nil {
		return errors.Join(fmt.Errorf("failed to copy the log before its repair: %w", err), os.RemoveAll(temp))
	}
	if err := files.Rename(temp, path); err != nil {
		return err
	}
	l.logger.Warn("copied the damaged log; the copy is deleted when recovery completes", "copy", path)
	return nil
}

// deleteRepairCopy must be called only outside recovery. The next start retries after a failure.
func (l *Log) deleteRepairCopy() {
	path := filepath.Join(l.opt.Dir, repairCopyDir)
	if err := errors.Join(os.RemoveAll(path), os.RemoveAll(path+".new")); err != nil {
		l.logger.Warn("failed to delete the copy of the damaged log", "copy", path, "err", err)
	}
}

// logFiles returns the relative paths and the disk usage of the files that hold the log.
func logFiles(dir string) (names []string, bytes int64, err error) {
	for _, sub := range []string{"", badgerDir} {
		files, err := filesIn(filepath.Join(dir, sub), "")
		if err != nil {
			return nil, 0, err
		}
		for _, f := range files {
			if sub == badgerDir || f.Name() == sidecarName || f.Name() == walName {
				names = append(names, filepath.Join(sub, f.Name()))
				bytes += disk.UsedBytes(f)
			}
		}
	}
	return names, bytes, nil
}

func copyFiles(to, from string, names []string) error {
	if err := files.MakeDir(filepath.Join(to, badgerDir)); err != nil {
		return err
	}
	for _, name := range names {
		if err := copySparse(filepath.Join(to, name), filepath.Join(from, name)); err != nil {
			return err
		}
	}
	return errors.Join(files.SyncDir(filepath.Join(to, badgerDir)), files.SyncDir(to))
}
