package badgerlog

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/internal/disk"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

const sidecarName = "sidecar"

// sidecar is the hard-state file, which holds two slots. Its size is fixed, so an update needs only
// one page write and one disk flush.
type sidecar struct {
	f    *os.File
	page []byte
	sync func(*os.File) error // tests replace it to block or fail a write
}

// createSidecar atomically creates or replaces the hard-state file with the given slots.
func createSidecar(dir string, slots [2]ledger.Slot) (*sidecar, error) {
	sc := &sidecar{page: make([]byte, ledger.SlotBytes), sync: disk.SyncData}
	path := filepath.Join(dir, sidecarName)
	err := files.Replace(path, func(f *os.File) error {
		sc.f = f
		if err := sc.write(slots[0]); err != nil {
			return err
		}
		return sc.write(slots[1])
	})
	if err == nil {
		sc.f, err = os.OpenFile(path, os.O_RDWR, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to create hard-state file: %w", err)
	}
	return sc, nil
}

// openSidecar opens the hard-state file and reads both slots.
func openSidecar(dir string) (*sidecar, ledger.Slots, error) {
	f, err := os.OpenFile(filepath.Join(dir, sidecarName), os.O_RDWR, 0)
	if err != nil {
		return nil, ledger.Slots{}, err
	}
	var pages [2][]byte
	for i := range pages {
		pages[i] = make([]byte, ledger.SlotBytes)
		_, err := f.ReadAt(pages[i], int64(i)*ledger.SlotBytes)
		if err != nil && !errors.Is(err, io.EOF) {
			f.Close()
			return nil, ledger.Slots{}, fmt.Errorf("failed to read slot %d of hard-state file: %w", i, err)
		}
	}
	slots, err := ledger.ReadSlots(dir, pages)
	if err != nil {
		f.Close()
		return nil, ledger.Slots{}, err
	}
	return &sidecar{f: f, page: pages[0], sync: disk.SyncData}, slots, nil
}

// write persists s, overwriting the older slot. Calls must not overlap.
func (sc *sidecar) write(s ledger.Slot) error {
	s.Encode(sc.page)
	if _, err := sc.f.WriteAt(sc.page, int64(s.Number%2)*ledger.SlotBytes); err != nil {
		return fmt.Errorf("failed to write hard-state file: %w", err)
	}
	if err := sc.sync(sc.f); err != nil {
		return fmt.Errorf("failed to sync hard-state file: %w", err)
	}
	return nil
}

func (sc *sidecar) close() error { return sc.f.Close() }

func exists(path string) (bool, error) {
	_, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
