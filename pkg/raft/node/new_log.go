package node

import (
	"errors"
	"fmt"
	"math"

	"github.com/coordd/coordd/internal/raft/bootstrap"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// ErrNotEmpty indicates that an operation for a new member was given a used log or snapshot store.
var ErrNotEmpty = errors.New("node: storage is not empty")

// Term 0 has no election, so its vote can flag a new log in any implementation of storage.Log.
// This value and those of [bootstrap.Vote] are stored, and must not change.
const voteUnfinishedRecovery raft.MemberID = math.MaxUint64

// freshState returns the state of a log, unless the log was closed or extended after it was opened.
func freshState(log storage.Log) (storage.State, error) {
	if log == nil {
		return storage.State{}, errors.New("node: a log is required")
	}
	found := log.State()
	if err := checkUnchanged(log, &found); err != nil {
		return found, fmt.Errorf("failed to read the log: %w", err)
	}
	return found, nil
}

// initializeLog calls write if the log is unused or has only the given flag, and then closes the
// log and the snapshot store, which may be nil.
func initializeLog(
	log storage.Log, snapshots storage.Snapshots, flag raft.MemberID, write func(raft.Incarnation) error,
) error {
	found, err := freshState(log)
	if err != nil {
		return err // a running node may own the log
	}
	switch hard := found.HardState; {
	case found.Last > 0, hard.Term > 0, found.Recovering != nil:
		err = fmt.Errorf("%w: the log has reached term %d and index %d", ErrNotEmpty, hard.Term, found.Last)
	case hard.Vote != 0 && hard.Vote != flag:
		err = fmt.Errorf("%w: the log was prepared for another cluster", ErrNotEmpty)
	default:
		err = write(found.Incarnation)
	}
	if snapshots != nil {
		err = errors.Join(err, snapshots.Close())
	}
	if closeErr := log.Close(); closeErr != nil {
		return errors.Join(err, fmt.Errorf("failed to close log: %w", closeErr))
	}
	return err
}

// checkNewLog rejects a log that appears empty, but on which a node must not start.
func checkNewLog(cfg *Config, found *storage.State) error {
	if found.HardState.Term > 0 {
		return nil
	}
	if _, err := cfg.Log.Position(found.Last); errors.Is(err, storage.ErrClosed) {
		return fmt.Errorf("node: Config.Log must be opened again: %w", err)
	}
	if found.HardState.Vote == voteUnfinishedRecovery {
		return errors.New("node: Config.Log contains an unfinished recovery: call Recovery.CreateCluster again")
	}
	if vote := found.HardState.Vote; vote != 0 && vote != bootstrap.Vote(cfg.Members) {
		return errors.New("node: Config.Members must list the voters that were passed to Bootstrap")
	}
	return nil
}

// checkSnapshotsWithoutLog keeps a node with an empty log from bootstrapping if the node has a
// snapshot, which proves that a cluster exists. A node with peers may still start: it may have
// crashed before installing its first snapshot, or may replace a member that lost its log.
func (n *Node) checkSnapshotsWithoutLog() error {
	cfg := &n.cfg
	if n.startupState.Last > 0 || cfg.Snapshots == nil {
		return nil
	}
	count := len(cfg.Snapshots.List()) + len(damagedSnapshots(cfg.Snapshots))
	if count == 0 || len(cfg.Members) == 0 {
		return nil
	}
	const remedy = "if the log was lost, put it back, or create a new cluster in a new directory " +
		"from the newest snapshot file with `node.LoadBackup`"
	alone := len(cfg.Members) == 1 && cfg.Members[0].ID == cfg.ID
	if alone && !n.mayBootstrapOrJoin() {
		return fmt.Errorf("%w: the log is empty, but snapshots exist, so a new cluster would discard their state: "+
			"%s; if the node was joining a cluster, start it with node.Config.Join", ErrNotEmpty, remedy)
	}
	cfg.Logger.Warn("the log is empty, but snapshots exist; waiting for a leader instead of bootstrapping; " + remedy)
	n.hasOnlySnapshots = true
	n.clusterExists.Store(n.mayBootstrapOrJoin())
	return nil
}
