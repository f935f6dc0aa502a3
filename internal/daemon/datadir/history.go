package datadir

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/raft/fork"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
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

// CheckMember returns an error unless a node with cfg would resume a stored member. The directory
// may be in use.
func CheckMember(cfg *config.Config) error {
	owner, err := badgerlog.Identify(cfg.DataDir)
	if errors.Is(err, badgerlog.ErrNoDirectory) {
		return config.Errorf("data-dir", "%s holds no member, so the node would start without its data", cfg.DataDir)
	} else if err != nil {
		return err
	}
	file, err := os.OpenFile(filepath.Join(cfg.DataDir, sidecarFile), os.O_RDWR, 0)
	if err != nil {
		return config.Errorf("data-dir", "%w", err)
	}
	defer file.Close()
	return ledger.CheckOwner(cfg.DataDir, owner,
		ledger.Identity{ClusterName: cfg.Cluster, MemberName: cfg.Name, Member: config.MemberID(cfg.Cluster, cfg.Name)})
}
