package datadir

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// RecoverOptions configures Recover. DataDir and AcceptLoss are required.
type RecoverOptions struct {
	DataDir    string
	AcceptLoss bool
	Address    string // peer address; default: the previous address
	Domain     uint16 // ID domain of the new cluster, greater than the old one; 0: automatic
	Force      bool   // recover even if the other members have a quorum
	// Warn, if set, receives a message for each other member that is or may be running.
	Warn func(message string)
}

// ErrLossNotAccepted is returned by Recover when AcceptLoss is not set.
var ErrLossNotAccepted = errors.New("recovery discards data that is stored only on the other members; " +
	"pass --accept-loss if those members are permanently lost")

// Files of an unfinished recovery. recoverReady marks that the new directory is complete and only
// needs to be moved. recoverCleared marks that all old files have been moved away.
const (
	recoverCreated = "made"
	recoverReady   = "ready"
	recoverCleared = "cleared"
)

// Recover converts a stopped member's data directory into the first member of a new cluster. It
// keeps the snapshot and every log entry, because even an entry that appears uncommitted may have
// been committed. In all other respects it behaves like Restore.
//
// Recover returns a [MajorityReachableError] while the other members have a quorum. It keeps the
// old files in a backup subdirectory. After an interruption, calling Recover again resumes the
// operation.
func Recover(ctx context.Context, o RecoverOptions) (*NewCluster, error) {
	r, err := recoverMember(ctx, o)
	// A file system error does not imply corruption.
	if e := files.ExplainIn(o.DataDir, err); e != nil {
		return nil, fmt.Errorf("data directory %s: %w", o.DataDir, e)
	}
	return r, err
}

func recoverMember(ctx context.Context, o RecoverOptions) (*NewCluster, error) {
	if !o.AcceptLoss {
		return nil, ErrLossNotAccepted
	}
	if o.Address != "" {
		if err := config.CheckAddress(o.Address, false); err != nil {
			return nil, config.Errorf("peer-advertise", "%w", err)
		}
	}
	dir, err := filepath.Abs(o.DataDir)
	if err != nil {
		return nil, err
	}
	lock, err := lockDir(dir)
	if err == nil {
		defer lock.Close()
	} else if !errors.Is(err, fs.ErrNotExist) { // beginRecovery explains a missing directory
		return nil, err
	}
	work := filepath.Join(dir, unfinishedRecover)
	r, err := pendingRecovery(work)
	if err != nil {
		return nil, err
	}
	if r == nil {
		if r, err = beginRecovery(ctx, o, dir, work); err != nil {
			return nil, errors.Join(err, os.RemoveAll(work))
		}
	}
	return r, endRecovery(r, work)
}

// pendingRecovery returns the result of an interrupted recovery, or nil if no recovery finished
// staging.
func pendingRecovery(work string) (*NewCluster, error) {
	b, err := os.ReadFile(filepath.Join(work, recoverReady))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, os.RemoveAll(work)
	}
	if err != nil {
		return nil, err
	}
	r := &NewCluster{}
	if err := json.Unmarshal(b, r); err != nil {
		return nil, fmt.Errorf("failed to read %s: %w", filepath.Join(work, recoverReady), err)
	}
	// The directory may be a copy, or have moved.
	r.DataDir = filepath.Dir(work)
	r.Backup = filepath.Join(r.DataDir, filepath.Base(r.Backup))
	return r, nil
}

// beginRecovery stages the new directory. It does not modify the old files, because the member must
// still be able to start, or to report its loss, if the recovery is rejected.
func beginRecovery(ctx context.Context, o RecoverOptions, dir, work string) (*NewCluster, error) {
	s, err := readMember(ctx, dir)
	if err != nil {
		return nil, explainUnrecoverable(dir, err)
	}
	if !o.Force {
		if err := rejectIfMajorityReachable(ctx, &s.recovery.Meta.Config, &s.member, o.Warn); err != nil {
			return nil, err
		}
	}
	if o.Address != "" {
		s.member.Address = o.Address
	}
	s.member.Address = cmp.Or(s.member.Address, config.DefaultPeerListen)
	s.domain = o.Domain
	r, err := s.create(ctx, filepath.Join(work, recoverCreated))
	if err != nil {
		return nil, err
	}
	r.DataDir = dir
	r.Backup = filepath.Join(dir, backupPrefix+time.Now().UTC().Format("20060102T150405Z"))
	b, err := json.Marshal(r)
	if err != nil {
		return nil, err
	}
	return r, files.WriteFile(filepath.Join(work, recoverReady), b, 0o600)
}

// endRecovery moves the old files out and the new files in. Each step is idempotent.
func endRecovery(r *NewCluster, work string) error {
	cleared, err := exists(filepath.Join(work, recoverCleared))
	if err != nil {
		return err
	}
	if !cleared {
		if err := os.Mkdir(r.Backup, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		if err := moveOut(r.DataDir, r.Backup); err != nil {
			return err
		}
		if err := files.WriteFile(filepath.Join(work, recoverCleared), nil, 0o600); err != nil {
			return err
		}
	}
	if err := moveIn(filepath.Join(work, recoverCreated), r.DataDir); err != nil {
		return err
	}
	// A retry that found recoverReady without recoverCleared would move the new files out.
	if err := os.Remove(filepath.Join(work, recoverReady)); err != nil {
		return err
	}
	if err := files.SyncDir(work); err != nil {
		return err
	}
	if err := os.RemoveAll(work); err != nil {
		return err
	}
	return files.SyncDir(r.DataDir)
}

// readMember loads the snapshot and the whole log of a data directory.
func readMember(ctx context.Context, dir string) (*seed, error) {
	id, err := badgerlog.Identify(dir)
	if err != nil {
		return nil, err
	}
	log, err := badgerlog.OpenReadOnly(badgerlog.Options{
		Dir:         dir,
		ClusterName: id.ClusterName,
		Member:      id.Member,
		MemberName:  id.MemberName,
		AcceptLoss:  true,
	})
	if err != nil {
		return nil, err
	}
	defer log.Close()
	if log.State().Last == 0 {
		return nil, fmt.Errorf("nothing to recover in %s: the log is empty", dir)
	}
	state, err := loadSurvivor(ctx, log, filepath.Join(dir, SnapshotsDir))
	if err != nil {
		return nil, err
	}
	s := &seed{loadedState: state, cluster: id.ClusterName, member: raft.Member{ID: id.Member, Name: id.MemberName}}
	if me, ok := state.recovery.Meta.Config.Member(id.Member); ok {
		s.member.Address = me.Address
		s.member.Metadata = me.Metadata
	}
	return s, log.Close()
}

// errNoSnapshot reports that the compacted part of a log is lost.
var errNoSnapshot = errors.New("no intact snapshot covers those entries")

// loadSurvivor loads a log and the snapshots in dir, without creating dir.
func loadSurvivor(ctx context.Context, log storage.Log, dir string) (*loadedState, error) {
	var snaps storage.Snapshots
	if _, err := os.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
		snaps, err = snapstore.Open(snapstore.Options{Dir: dir})
		if err != nil {
			return nil, err
		}
		defer snaps.Close()
	}
	s := &loadedState{machine: machine.NewReplica()}
	var err error
	s.recovery, err = node.LoadSurvivor(ctx, log, snaps, s)
	if errors.Is(err, storage.ErrCompacted) {
		return nil, fmt.Errorf("%s: the log is compacted through index %d, but %w", dir, log.State().Base.Last, errNoSnapshot)
	}
	if err != nil {
		return nil, err
	}
	s.recovery.Meta.Time = s.machine.Live().Now()
	return s, s.checkPosition()
}
