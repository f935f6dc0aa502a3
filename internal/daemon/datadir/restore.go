package datadir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/base/files"
	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// RestoreOptions configures Restore. File, DataDir and Name are required.
type RestoreOptions struct {
	File     string
	Input    io.Reader // if set, supplies the snapshot, and File only appears in errors
	DataDir  string    // must be empty or not exist
	Name     string
	Cluster  string // default: "coordd"
	Address  string // peer address; default: config.DefaultPeerListen
	Domain   uint16 // ID domain of the new cluster, greater than the snapshot's; 0: automatic
	Progress Progress
}

func (o *RestoreOptions) complete() error {
	o.Cluster = cmp.Or(o.Cluster, config.DefaultCluster)
	o.Address = cmp.Or(o.Address, config.DefaultPeerListen)
	if err := config.CheckNames(o.Name, o.Cluster); err != nil {
		return err
	}
	if err := config.CheckAddress(o.Address, false); err != nil {
		return config.Errorf("peer-advertise", "%w", err)
	}
	return nil
}

// Restore creates the data directory of a new cluster's first member from a snapshot file. It
// rejects a non-empty directory, a domain that does not exceed the snapshot's, and a corrupt file.
// On failure it removes its staged files.
//
// A retry is safe. Restore discards the files of an interrupted restore, and accepts the result of
// an identical restore that no node has used.
func Restore(ctx context.Context, o RestoreOptions) (*NewCluster, error) {
	if err := o.complete(); err != nil {
		return nil, err
	}
	dir, err := filepath.Abs(o.DataDir)
	if err != nil {
		return nil, err
	}
	if _, err := os.ReadDir(o.DataDir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, config.Errorf("data-dir", "%w", err)
	}
	existed, err := exists(dir)
	if err != nil {
		return nil, err
	}
	if err := files.MakeDir(dir); err != nil {
		return nil, fmt.Errorf("failed to create the data directory: %w", files.Explain(err))
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	defer lock.Close()
	r, err := o.restore(ctx)
	if err != nil && !existed {
		err = errors.Join(err, os.Remove(dir))
	}
	if err != nil {
		return nil, err
	}
	r.DataDir = dir
	return r, files.SyncDir(dir)
}

func (o *RestoreOptions) restore(ctx context.Context) (*NewCluster, error) {
	work := filepath.Join(o.DataDir, unfinishedRestore)
	names, err := listDir(o.DataDir, belongsToVolume)
	if err != nil {
		return nil, config.Errorf("data-dir", "%w", err)
	}
	if slices.Contains(names, sidecarFile) { // a complete directory is never discarded
		r, err := o.finishedRestore()
		if err != nil {
			return nil, fmt.Errorf("%w; the comparison with the snapshot failed: %w", o.notEmpty(names[0]), err)
		}
		if r == nil {
			return nil, o.notEmpty(names[0])
		}
		return r, os.RemoveAll(work)
	}
	interrupted := slices.Contains(names, unfinishedRestore)
	for _, name := range names {
		if !interrupted || name != unfinishedRestore && !isMemberFile(name) {
			return nil, o.notEmpty(name)
		}
	}
	// From here on, the staging directory keeps a node from bootstrapping an empty cluster.
	if err := os.MkdirAll(work, 0o700); err != nil {
		return nil, files.Explain(err)
	}
	if err := discardStaged(o.DataDir, work); err != nil {
		return nil, err
	}
	r, err := o.stage(ctx, work)
	if err != nil && interrupted {
		return nil, errors.Join(err, discardStaged(o.DataDir, work))
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(work))
	}
	if err := moveIn(work, o.DataDir); err != nil {
		return nil, err
	}
	return r, os.Remove(work)
}

// stage builds the new data directory in work.
func (o *RestoreOptions) stage(ctx context.Context, work string) (*NewCluster, error) {
	state, err := o.load()
	if err != nil {
		return nil, err
	}
	state.progress = o.Progress
	s := &seed{
		isBackup:    true,
		cluster:     o.Cluster,
		member:      raft.Member{ID: config.MemberID(o.Cluster, o.Name), Name: o.Name, Address: o.Address},
		domain:      o.Domain,
		loadedState: state,
	}
	return s.create(ctx, work)
}

func (o *RestoreOptions) load() (*loadedState, error) {
	if o.Input != nil {
		return loadStream(o.Input, o.File)
	}
	return readSnapshot(o.File, o.Progress)
}

// finishedRestore describes the data directory if a restore with the same options created the
// directory and no node has used it. Otherwise finishedRestore returns nil.
func (o *RestoreOptions) finishedRestore() (*NewCluster, error) {
	id, err := badgerlog.Identify(o.DataDir)
	if err != nil || id.ClusterName != o.Cluster || id.MemberName != o.Name {
		return nil, err
	}
	dir := filepath.Join(o.DataDir, SnapshotsDir)
	names, err := listDir(dir, func(name string) bool { return filepath.Ext(name) != ".snap" })
	if err != nil || len(names) != 1 {
		return nil, err
	}
	f, err := os.Open(filepath.Join(dir, names[0]))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	stored, state, err := scanStream(f, f.Name())
	if err != nil {
		return nil, err
	}
	meta := &stored.Meta
	if members := meta.Config.Members; len(members) != 1 || members[0].Address != o.Address {
		return nil, nil
	}
	source, err := o.load()
	if err != nil {
		return nil, err
	}
	if from := &source.recovery.Meta; from.Mark() != meta.Mark() || from.Config.ClusterID == meta.Config.ClusterID {
		return nil, nil
	}
	if !matchesDomain(o.Domain, source.machine.Live().Domain(), state.Domain) {
		return nil, nil
	}
	log, err := badgerlog.OpenReadOnly(badgerlog.Options{
		Dir:         o.DataDir,
		ClusterName: id.ClusterName,
		Member:      id.Member,
		MemberName:  id.MemberName,
	})
	if err != nil {
		return nil, err
	}
	st := log.State()
	if err := log.Close(); err != nil || st.Last != meta.Index || st.HardState.Term != meta.Term+1 {
		return nil, err
	}
	return &NewCluster{
		Name:      o.Name,
		Cluster:   o.Cluster,
		ClusterID: meta.Config.ClusterID.String(),
		Address:   o.Address,
		Index:     meta.Index,
		Term:      meta.Term,
		Domain:    state.Domain,
		Fence:     state.Fence,
		Sequences: state.Sequences,
		Pools:     state.Pools,
	}, nil
}

func (o *RestoreOptions) notEmpty(name string) error {
	return config.Errorf("data-dir", "%s is not empty (contains %s): restore requires a new or empty directory",
		o.DataDir, name)
}

// discardStaged deletes the files of an unfinished restore, including those that were already
// moved to dir. The empty staging directory remains.
func discardStaged(dir, work string) error {
	for _, parent := range []string{dir, work} {
		names, err := listDir(parent, func(name string) bool { return parent == dir && !isMemberFile(name) })
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := os.RemoveAll(filepath.Join(parent, name)); err != nil {
				return fmt.Errorf("failed to discard an interrupted restore: %w", files.Explain(err))
			}
		}
	}
	return syncBoth(dir, work)
}

// isMemberFile reports whether a restore creates a file with this name before the hard-state file.
func isMemberFile(name string) bool {
	return slices.Contains([]string{"LOCK", "badger", "ballast", SnapshotsDir}, name) ||
		strings.HasPrefix(name, "journal")
}
