package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/go-hclog"

	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// Replay rebuilds a member's state without starting the member. Replay restores the latest intact
// snapshot, applies the entries up to the stored commit index, and returns the index of the last
// entry that the state includes. That index is a lower bound: the cluster may have committed more.
// After a crash, the index can even lag behind commands that this member acknowledged.
//
// The log must be newly opened, and not in use by a node. snapshots may be nil if the member has no
// snapshot store. Replay does not write to the stores or close them. machine must be empty, or
// [Durable], in which case Replay skips the entries that machine already has. [Start] replays the
// log too, so pass the same machine to Start only if the machine is Durable. After incremental
// compaction, machine must be the member's own.
//
// After an error, the index is 0 and the state may be incomplete.
func Replay(ctx context.Context, log storage.Log, snapshots storage.Snapshots, machine StateMachine) (uint64, error) {
	switch {
	case log == nil:
		return 0, errors.New("node: Replay requires a log")
	case machine == nil:
		return 0, errors.New("node: Replay requires a state machine")
	}
	found := log.State()
	// The commit index can exceed the last index if the log has lost entries.
	at, err := replayTo(ctx, log, snapshots, machine, min(found.HardState.Commit, found.Last))
	if err != nil {
		return 0, fmt.Errorf("failed to replay the log: %w", err)
	}
	return at.Index, nil
}

// replayTo restores the state as Start does, and applies the remaining entries up to index last.
func replayTo(ctx context.Context, log storage.Log, snapshots storage.Snapshots, machine StateMachine,
	last uint64) (pipeline.Position, error) {
	if err := ctx.Err(); err != nil {
		return pipeline.Position{}, err
	}
	found := log.State()
	if err := checkUnchanged(log, &found); err != nil {
		return pipeline.Position{}, err
	}
	cfg := Config{Log: log, Snapshots: snapshots, StateMachine: machine, Logger: hclog.NewNullLogger()}
	from, err := restoreState(&cfg, &found)
	if err != nil {
		return pipeline.Position{}, err
	}
	at := from.at
	for at.Index < last {
		entries, err := log.Entries(at.Index+1, last+1, 1<<20)
		if err != nil {
			return at, fmt.Errorf("failed to read entries %d to %d: %w", at.Index+1, last, err)
		}
		for _, e := range entries {
			if err := ctx.Err(); err != nil {
				return at, err
			}
			if _, err := machine.Apply(e); err != nil {
				return at, fmt.Errorf("failed to apply entry %d (term %d): %w", e.Index, e.Term, err)
			}
			if err := at.Follow(&e); err != nil {
				return at, fmt.Errorf("failed to read the configuration at index %d: %w", e.Index, err)
			}
		}
	}
	return at, nil
}

// checkUnchanged rejects a log that was closed or extended after it was opened. Log.State describes
// the log at open, so a replay would silently omit the later entries.
func checkUnchanged(log storage.Log, found *storage.State) error {
	_, err := log.Position(found.Last + 1)
	switch {
	case errors.Is(err, storage.ErrUnavailable):
		return nil
	case err == nil, errors.Is(err, storage.ErrCompacted):
		return errors.New("log was written after it was opened; stop the node and reopen the log")
	}
	return err
}
