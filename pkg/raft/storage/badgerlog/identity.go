package badgerlog

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// Identity identifies the member and cluster that own a data directory.
type Identity = ledger.Identity

// ErrNoDirectory indicates that a path is not a member's data directory.
var ErrNoDirectory = errors.New("badgerlog: not a member's data directory")

// Identify returns the owner of dir without locking or modifying the directory. It is safe to call
// while the directory is in use.
func Identify(dir string) (Identity, error) {
	slots, err := readSlots(dir)
	return slots.Latest.Owner, err // the owner is the same in both slots
}

func readSlots(dir string) (ledger.Slots, error) {
	page, err := os.ReadFile(filepath.Join(dir, sidecarName))
	if late := files.NotMounted(dir); late != nil && errors.Is(err, fs.ErrNotExist) {
		return ledger.Slots{}, fmt.Errorf("failed to read hard-state file: %w", late)
	}
	if errors.Is(err, fs.ErrNotExist) && files.ExplainIn(dir, err) == nil {
		return ledger.Slots{}, fmt.Errorf("%w: %s has no file %q", ErrNoDirectory, dir, sidecarName)
	}
	if err != nil {
		return ledger.Slots{}, explain(dir, fmt.Errorf("failed to read hard-state file: %w", err))
	}
	var pages [2][]byte
	for i := range pages {
		pages[i] = page[min(i*ledger.SlotBytes, len(page)):min((i+1)*ledger.SlotBytes, len(page))]
	}
	return ledger.ReadSlots(dir, pages)
}
