package badgerlog

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"
	"github.com/dgraph-io/badger/v4/table"

	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
)

const badgerWALSuffix = ".mem"

// resync makes the files that Badger is about to read durable. After the process is killed,
// Badger's WAL files may be complete in the page cache but not on disk. After a failed sync, the
// kernel even marks those pages clean, so another sync writes nothing (Rebello et al., 2020). The
// member will acknowledge the entries that Open finds, so each file is first rewritten in place. A
// clean shutdown leaves no such files.
//
// Badger truncates a log file before deleting it, and creates one before setting its size. A crash
// in between leaves an empty file that Badger cannot open, so resync deletes empty files.
func resync(dir string) error {
	// Badger does not validate this file, and recreates it. If the directory is not writable, Badger
	// reports that next.
	err := os.Remove(filepath.Join(dir, discardName))
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("failed to delete Badger's statistics: %w", err)
	}
	for _, ending := range []string{badgerWALSuffix, valueLogSuffix} {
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
	logs, err := filesIn(dir, badgerWALSuffix)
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
	return disk.SyncDir(dir)
}

// rewrite rewrites a file in place and syncs it. Holes are preserved.
func rewrite(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	buf, zeros := make([]byte, 64<<10), make([]byte, 64<<10)
	for off := int64(0); ; {
		n, err := f.ReadAt(buf, off)
		if n > 0 && !bytes.Equal(buf[:n], zeros[:n]) {
			if _, err := f.WriteAt(buf[:n], off); err != nil {
				return err
			}
		}
		off += int64(n)
		if errors.Is(err, io.EOF) {
			return f.Sync()
		}
		if err != nil {
			return err
		}
	}
}

// checkTables verifies the checksums of all tables in Badger's manifest. Badger does the same on
// open, but in its own goroutines, where some kinds of corruption cause a panic that cannot be
// recovered.
func checkTables(dir string, opt badger.Options) error {
	f, err := os.Open(filepath.Join(dir, badger.ManifestFilename))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	manifest, _, err := badger.ReplayManifestFile(f, opt.ExternalMagicVersion, opt)
	if err != nil {
		return fmt.Errorf("failed to read %s: %w", badger.ManifestFilename, err)
	}
	for id := range manifest.Tables {
		if err := checkTable(table.NewFilename(id, dir)); err != nil {
			return err
		}
	}
	return nil
}

// checkTable verifies one table. It reads the file instead of mapping it, because Badger's
// OpenTable silently unmaps an invalid file. Unmapping the file again could remove an unrelated
// mapping that has reused the address.
func checkTable(path string) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("table %s: %.200s", filepath.Base(path), fmt.Sprint(r))
		}
	}()
	id, ok := table.ParseFileID(filepath.Base(path))
	if !ok {
		return fmt.Errorf("table %s: invalid file name", filepath.Base(path))
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("failed to read table: %w", err)
	}
	t, err := table.OpenInMemoryTable(data, id, &table.Options{BlockSize: 4 << 10})
	if err != nil {
		return fmt.Errorf("table %s: %w", filepath.Base(path), err)
	}
	if err := t.VerifyChecksum(); err != nil {
		return fmt.Errorf("table %s: %w", filepath.Base(path), err)
	}
	return nil
}
