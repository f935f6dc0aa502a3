package datadir

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/raft/fork"
	"github.com/coordd/coordd/pkg/raft/storage/ledger"
)

// CheckHistory returns an error if the member in dir has found two histories. It only reads the
// hard-state file, whereas opening the log and the snapshots rewrites, repairs and deletes files.
// Opening the log reports a hard-state file that is missing or unreadable.
func CheckHistory(dir string) error {
	file, err := os.ReadFile(filepath.Join(dir, sidecarFile))
	if err != nil || len(file) < 2*ledger.SlotBytes {
		return nil
	}
	slots, err := ledger.ReadSlots(dir, [2][]byte{file[:ledger.SlotBytes], file[ledger.SlotBytes : 2*ledger.SlotBytes]})
	if err != nil {
		return nil
	}
	if err := fork.Check(slots.Latest.Term, slots.Latest.Vote); err != nil {
		return fmt.Errorf("data directory %s: %w", dir, err)
	}
	return nil
}
