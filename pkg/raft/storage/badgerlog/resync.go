package badgerlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/internal/badgerview"
)

// resync makes the files that Badger is about to read durable. After the process is killed,
// Badger's WAL files may be complete in the page cache but not on disk. After a failed sync, the
// kernel even marks those pages clean, so another sync writes nothing (Rebello et al., 2020). The
// member will acknowledge the entries that Open finds, so each file is first rewritten in place. A
// clean shutdown leaves no such files.
func resync(dir string) error {
	if err := resetStatistics(dir); err != nil {
		return fmt.Errorf("failed to reset Badger's statistics: %w", err)
	}
	if err := deleteEmptyLogs(dir); err != nil {
		return err
	}
	logs, err := filesIn(dir, badgerview.MemtableSuffix)
	if err != nil {
		return err
	}
	for _, info := range logs {
		if err := rewrite(filepath.Join(dir, info.Name())); err != nil {
			return fmt.Errorf("failed to rewrite and sync %s: %w", info.Name(), err)
		}
	}
	manifest := filepath.Join(dir, badger.ManifestFilename)
	if err := rewrite(manifest); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("failed to rewrite and sync %s: %w", manifest, err)
	}
	if ok, err := exists(dir); !ok {
		return err
	}
	return files.SyncDir(dir)
}

// resetStatistics zeroes a file that Badger does not validate. The file keeps its inode, because
// Badger ends the process if it cannot create the file.
func resetStatistics(dir string) error {
	path := filepath.Join(dir, badgerview.DiscardName)
	err := os.Truncate(path, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return os.Truncate(path, badgerview.DiscardBytes)
}

// deleteEmptyLogs deletes files that Badger cannot open. Badger truncates a log file before deleting
// it, and creates one before setting its size. A crash or an error in between leaves it empty.
func deleteEmptyLogs(dir string) error {
	for _, ending := range []string{badgerview.MemtableSuffix, badgerview.ValueLogSuffix} {
		logs, err := filesIn(dir, ending)
		if err != nil {
			return err
		}
		for _, info := range logs {
			if info.Size() > 0 {
				continue
			}
			if err := os.Remove(filepath.Join(dir, info.Name())); err != nil {
				return fmt.Errorf("failed to delete empty file: %w", err)
			}
		}
	}
	return nil
}

// rewrite rewrites a file in place and syncs it. Holes are preserved.
func rewrite(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := copyData(f, f); err != nil {
		return err
	}
	return f.Sync()
}

// copySparse creates a synced copy of a file, with holes in place of zeros.
func copySparse(to, from string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	size, err := copyData(out, in)
	if err == nil {
		err = errors.Join(out.Truncate(size), out.Sync())
	}
	return errors.Join(err, out.Close())
}

// copyData copies the blocks that are not all zeros, and returns the size of from.
func copyData(to, from *os.File) (size int64, err error) {
	buf, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for {
		n, err := from.ReadAt(buf, size)
		if n > 0 && !bytes.Equal(buf[:n], zeros[:n]) {
			if _, err := to.WriteAt(buf[:n], size); err != nil {
				return size, err
			}
		}
		size += int64(n)
		if errors.Is(err, io.EOF) {
			return size, nil
		}
		if err != nil {
			return size, err
		}
	}
}
