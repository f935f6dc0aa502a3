package node

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/pipeline"
	"github.com/coordd/coordd/pkg/raft/storage"
)

// restored describes the state from which a member resumes at startup.
type restored struct {
	snapshot   *storage.SnapshotInfo // latest snapshot contiguous with the log, or nil
	checkpoint *raft.SnapshotMeta    // the state machine's checkpoint, if it replaces the snapshot
	at         pipeline.Position     // position of the state machine
}

// restoreState prepares the state machine for log replay. It restores the latest intact snapshot
// that is contiguous with the log; without one, replay starts at the state machine's checkpoint or
// at the beginning of the log. A Durable state machine that is further ahead is left unchanged.
func restoreState(cfg *Config, found *storage.State) (restored, error) {
	has := uint64(0)
	if d, ok := cfg.StateMachine.(Durable); ok {
		has = d.LastApplied()
	}
	if has > found.Last {
		return restored{}, fmt.Errorf("state machine has applied entry %d, but the log ends at index %d: "+
			"they belong to different data directories", has, found.Last)
	}
	usable, damage := usableSnapshots(cfg, found)
	for _, info := range usable {
		if has < info.Meta.Index || has == info.Meta.Index && mayBeginCluster(&info.Meta) {
			err := restoreOne(cfg, &info)
			if isDamage(err) {
				cfg.Logger.Error("corrupt snapshot; trying an older one", "index", info.Meta.Index, "error", err)
				damage = errors.Join(damage, err)
				if err := cfg.Snapshots.SetAside(info.Meta.Index, info.Meta.Term, err); err != nil {
					return restored{}, fmt.Errorf("failed to set aside the corrupt snapshot at index %d: %w", info.Meta.Index, err)
				}
				continue
			}
			if err != nil {
				return restored{}, fmt.Errorf("failed to restore the snapshot at index %d: %w", info.Meta.Index, err)
			}
			return restored{snapshot: &info, at: pipeline.PositionOf(&info.Meta)}, nil
		}
		at, err := positionInLog(cfg, found, has, pipeline.PositionOf(&info.Meta))
		return restored{snapshot: &info, at: at}, err
	}
	checkpoint, err := usableCheckpoint(cfg, found)
	if err != nil {
		return restored{}, errors.Join(err, damage)
	}
	if checkpoint != nil {
		if err := advanceToCheckpoint(cfg, found, has, checkpoint.Index); err != nil {
			return restored{}, errors.Join(err, damage)
		}
		at, err := positionInLog(cfg, found, has, pipeline.PositionOf(checkpoint))
		return restored{checkpoint: checkpoint, at: at}, err
	}
	if found.Base.Last > 0 {
		if _, ok := cfg.StateMachine.(Snapshotter); !ok || cfg.Snapshots == nil {
			return restored{}, fmt.Errorf("%w, but the log is compacted up to index %d: set Config.Snapshots, "+
				"and implement Snapshotter in Config.StateMachine", ErrNoSnapshots, found.Base.Last)
		}
		if damage == nil {
			damage = errors.Join(damagedSnapshots(cfg.Snapshots)...)
		}
		if _, ok := cfg.StateMachine.(Checkpointer); ok {
			damage = errors.Join(damage, fmt.Errorf("nor does a checkpoint of the state machine, "+
				"whose state ends at index %d", has))
		}
		return restored{}, &lostStateError{base: found.Base.Last, damage: damage}
	}
	at, err := positionInLog(cfg, found, has, staticPosition(cfg))
	return restored{at: at}, err
}

// lostStateError aborts startup when no intact snapshot covers the compacted part of the log. No
// data is deleted.
type lostStateError struct {
	base   uint64
	damage error // errors from the snapshots that were tried, or nil if none existed
}

func (e *lostStateError) Error() string {
	reason := ""
	if e.damage != nil {
		reason = fmt.Sprintf(" (%s)", strings.ReplaceAll(e.damage.Error(), "\n", "; "))
	}
	return fmt.Sprintf("log is compacted up to index %d, but no intact snapshot covers that index%s. "+
		"No data was deleted. If you have a copy of the snapshot file, put it back. "+
		"If the other members are running, call `Node.ReplaceMember` for this member and start it with an empty "+
		"data directory. Otherwise, create a new cluster from a backup with `node.LoadBackup`", e.base, reason)
}

func (e *lostStateError) Unwrap() error { return e.damage }

func staticPosition(cfg *Config) pipeline.Position {
	members := slices.Clone(cfg.Members)
	slices.SortFunc(members, func(a, b raft.Member) int { return cmp.Compare(a.ID, b.ID) })
	return pipeline.Position{Config: raft.Configuration{Members: members}}
}

// usableSnapshots returns the snapshots that are contiguous with the log, newest first, and why the
// log contradicts the others.
func usableSnapshots(cfg *Config, found *storage.State) (out []storage.SnapshotInfo, mismatches error) {
	if _, ok := cfg.StateMachine.(Snapshotter); !ok || cfg.Snapshots == nil {
		return nil, nil
	}
	for _, info := range cfg.Snapshots.List() {
		if info.Meta.Index < found.Base.Last || info.Meta.Index > found.Last {
			continue
		}
		if err := checkSnapshotInLog(cfg.Log, &info.Meta); err != nil {
			cfg.Logger.Warn("snapshot does not match the log", "index", info.Meta.Index, "term", info.Meta.Term, "error", err)
			mismatches = errors.Join(mismatches, fmt.Errorf("snapshot at index %d: %w", info.Meta.Index, err))
			continue
		}
		out = append(out, info)
	}
	return out, mismatches
}

// damagedSnapshots returns an error for each snapshot that is too corrupt to be listed.
func damagedSnapshots(store storage.Snapshots) []error {
	if s, ok := store.(interface{ Damaged() []error }); ok {
		return s.Damaged()
	}
	return nil
}

func isDamage(err error) bool {
	return errors.Is(err, storage.ErrSnapshotDamaged) || errors.Is(err, storage.ErrSnapshotVersion) ||
		errors.Is(err, storage.ErrNoSnapshot)
}

// restoreOne verifies the whole snapshot before passing it to the state machine, because a partial
// restore cannot be undone.
func restoreOne(cfg *Config, info *storage.SnapshotInfo) error {
	for _, use := range []func(io.Reader) error{
		func(r io.Reader) error { _, err := io.Copy(io.Discard, r); return err },
		func(r io.Reader) error { return readInto(cfg.StateMachine.(Snapshotter), r) },
	} {
		r, err := cfg.Snapshots.Open(info.Meta.Index, info.Meta.Term)
		if err != nil {
			return err
		}
		err = errors.Join(use(r), r.Close())
		if err != nil {
			return err
		}
	}
	return nil
}

// positionInLog returns the position of an entry that the state machine has already applied, by
// scanning the log forward from at.
func positionInLog(cfg *Config, found *storage.State, index uint64, at pipeline.Position) (pipeline.Position, error) {
	for at.Index < index {
		es, err := cfg.Log.Entries(max(at.Index, found.Base.Last)+1, index+1, 1<<20)
		if err != nil {
			return at, fmt.Errorf("failed to read the applied entries up to index %d: %w", index, err)
		}
		for i := range es {
			if err := at.Follow(&es[i]); err != nil {
				return at, fmt.Errorf("failed to read the configuration at index %d: %w", es[i].Index, err)
			}
		}
	}
	return at, nil
}
