package datadir

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/internal/service/missed"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// NewCluster describes the result of a restore or recovery: the first member of a new cluster.
type NewCluster struct {
	DataDir   string `json:"data_dir"`
	Name      string `json:"name"`
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id"`
	Address   string `json:"address"`
	Index     uint64 `json:"index,string"` // index of the last entry
	Term      uint64 `json:"term,string"`  // term of the last entry
	Domain    uint16 `json:"domain"`
	Fence     uint64 `json:"fence,string"` // new fencing tokens are greater
	Backup    string `json:"backup"`       // directory of the replaced files; may be empty
	// Sequences and Pools are the numbers of sequences and worker pools that stay paused until an
	// operator sets their starting number or time.
	Sequences uint64 `json:"sequences,string"`
	Pools     uint64 `json:"pools,string"`
}

// SnapshotsDir is the subdirectory of a data directory that holds snapshots.
const SnapshotsDir = "snapshots"

// epoch is the reference time for the seconds encoded in fencing tokens.
var epoch = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// nextSecond waits for the next whole second and returns it as seconds since epoch. Consecutive
// restores therefore never use the same value.
func nextSecond(ctx context.Context) (int64, error) {
	now := time.Now()
	next := now.Truncate(time.Second).Add(time.Second)
	t := time.NewTimer(next.Sub(now))
	defer t.Stop()
	select {
	case <-ctx.Done():
		return 0, fmt.Errorf("interrupted while waiting for the next second: %w", ctx.Err())
	case <-t.C:
		return next.Unix() - epoch.Unix(), nil
	}
}

// seed holds the input for the data directory of a new cluster's first member.
type seed struct {
	*loadedState
	cluster  string // cluster name
	member   raft.Member
	domain   uint16 // 0: see chooseDomain
	isBackup bool   // the old cluster may have run jobs after it saved the state
}

// domainError converts the state machine's domain errors into errors of --domain.
func domainError(err error) error {
	if errors.Is(err, machine.ErrDomainNotGreater) || errors.Is(err, machine.ErrBadDomain) ||
		errors.Is(err, machine.ErrNoDomains) {
		return &config.Error{Setting: "domain", Err: err}
	}
	return err
}

// create builds a data directory at dir, which must be empty or absent. The result is a
// snapshot of the renewed state, followed by an empty log in a new term. Its configuration has one
// member, a new cluster ID and a new incarnation.
func (s *seed) create(ctx context.Context, dir string) (*NewCluster, error) {
	second, err := nextSecond(ctx)
	if err != nil {
		return nil, err
	}
	renewal := newRenewal(s.domain, s.machine.Live().Domain(), second)
	if err := s.machine.Renew(renewal); err != nil {
		return nil, domainError(err)
	}
	if s.isBackup {
		s.machine.ResumeJobs(epoch.Add(time.Duration(second)*time.Second).UnixNano(), missed.Next)
		if err := s.reinstateDefaults(); err != nil {
			return nil, fmt.Errorf("failed to restore the default namespaces: %w", err)
		}
	}
	log, err := badgerlog.Open(badgerlog.Options{
		Dir:         dir,
		ClusterName: s.cluster,
		Member:      s.member.ID,
		MemberName:  s.member.Name,
	})
	if err != nil {
		return nil, err
	}
	defer log.Close()
	snaps, err := snapstore.Open(snapstore.Options{Dir: filepath.Join(dir, SnapshotsDir)})
	if err != nil {
		return nil, err
	}
	defer snaps.Close()
	// The new cluster inherits the version limit, so that a restore does not finish an upgrade.
	old := &s.recovery.Meta.Config
	old.Version = versioncheck.Held(old, 0, machine.CommandVersion)
	meta, err := s.recovery.CreateCluster(ctx, s.member, log, snaps)
	if err != nil {
		return nil, err
	}
	counts := s.machine.Live().Counts()
	return &NewCluster{
		Name:      s.member.Name,
		Cluster:   s.cluster,
		ClusterID: meta.Config.ClusterID.String(),
		Address:   s.member.Address,
		Index:     meta.Index,
		Term:      meta.Term,
		Domain:    renewal.Domain,
		Fence:     s.machine.Live().Fence(),
		Sequences: counts.Sequences,
		Pools:     counts.Pools,
	}, nil
}
