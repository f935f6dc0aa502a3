package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/coordd/coordd/internal/base/loglimit"
	"github.com/coordd/coordd/internal/raft/versioncheck"
	"github.com/coordd/coordd/pkg/raft"
)

// errNewerCommand rejects a command that was encoded before an older member was admitted.
var errNewerCommand = fmt.Errorf("%w: command version is not supported by all members", raft.ErrBusy)

// versionChecker applies the rules of package versioncheck. The loop checks both proposals and
// admissions, so it cannot concurrently admit an old node and accept a command that the node does
// not support.
type versionChecker struct {
	format versioncheck.Format // nil if the check is disabled
	holds  bool                // the state machine is a versionHolder

	// The loop owns these fields.
	log   versioncheck.Log
	limit uint32 // highest version that all members of the current configuration support

	mu       sync.Mutex
	snapshot snapshotVersion // cached result for the last snapshot read
	logged   loglimit.Limiter
}

// versionHolder is a versioncheck.Machine whose cluster keeps its version limit until the machine's
// owner calls finish. The node calls HoldVersion once, before it starts.
type versionHolder interface {
	HoldVersion(finish func(ctx context.Context, confirmed *raft.Configuration, to uint32) error)
}

// snapshotVersion is the command version required by the snapshot at an index.
type snapshotVersion struct {
	index   uint64
	version uint32
}

// initVersionCheck enables the check if the state machine supports it, and reads the versions in
// the log.
func (n *Node) initVersionCheck() error {
	m, ok := n.cfg.StateMachine.(versioncheck.Machine)
	if !ok {
		return nil
	}
	v := &n.versions
	v.format = m.VersionFormat()
	v.logged = newRetryLog()
	if holder, ok := m.(versionHolder); ok {
		v.holds = true
		holder.HoldVersion(n.finishUpgrade)
	}
	for next := n.startupState.Base.Last + 1; next <= n.startupState.Last; {
		entries, err := n.cfg.Log.Entries(next, n.startupState.Last+1, 1<<20)
		if err != nil {
			return fmt.Errorf("failed to read the command versions of entries %d to %d: %w", next, n.startupState.Last, err)
		}
		v.appended(entries)
		next += uint64(len(entries))
	}
	return nil
}

func (v *versionChecker) appended(entries []raft.Entry) {
	if v.format != nil {
		v.log.Append(entries, v.format.EntryVersion)
	}
}

// proposed records a command's version immediately, because the core outputs the entry only at the
// end of the turn.
func (v *versionChecker) proposed(index uint64, data []byte) {
	if v.format != nil {
		v.log.Add(index, v.format.EntryVersion(data))
	}
}

func (v *versionChecker) configured(c *raft.Configuration) {
	v.limit = versioncheck.Lowest(math.MaxUint32, c.Members)
}

// readable rejects proposals whose command version is not supported by every member, and returns
// the remaining proposals.
func (l *loop) readable(ps []proposal) []proposal {
	v := &l.n.versions
	if v.format == nil {
		return ps
	}
	kept := ps[:0]
	for _, p := range ps {
		if v.format.EntryVersion(p.data) > v.limit {
			l.failProposal(p.done, errNewerCommand)
		} else {
			kept = append(kept, p)
		}
	}
	return kept
}

// ignores reports whether the message comes from a learner that must not receive the log yet.
func (l *loop) ignores(m *raft.Message) bool {
	v := &l.n.versions
	return v.format != nil && l.soft.Role == raft.Leader &&
		(versioncheck.Ignores(&l.config, l.configIndex, m) || versioncheck.Withholds(&l.config, &v.log, l.n.base.Load(), m))
}

// withVersionCheck returns an edit that runs record and then checks the announced version.
func (n *Node) withVersionCheck(a *announcement, record edit) (edit, error) {
	// Skip the check if the node is at least as new as the leader, because the log and snapshots
	// never require a newer version than the leader's.
	supported := cmp.Or(a.Supports, a.Version)
	if n.versions.format == nil || supported == 0 || supported >= n.cfg.Version {
		return record, nil
	}
	snapshot, err := n.readSnapshotVersion()
	if err != nil {
		return nil, fmt.Errorf("%w: failed to read the snapshot version: %w", raft.ErrBusy, err)
	}
	return func(c raft.Configuration) (raft.Configuration, error) {
		next, err := record(c)
		if err != nil {
			return next, err
		}
		// Load first, so that base cannot exceed the snapshot index read below.
		base := n.base.Load()
		if n.newestSnapshot().Index != snapshot.index {
			return c, fmt.Errorf("%w: the leader took a snapshot during the version check", raft.ErrBusy)
		}
		return next, versioncheck.Admit(cmp.Or(a.Name, a.ID.String()), supported, snapshot.version, &n.versions.log, base)
	}, nil
}

// finishUpgrade commits the result of versioncheck.Finish. This member must be the leader.
func (n *Node) finishUpgrade(ctx context.Context, confirmed *raft.Configuration, to uint32) error {
	_, err := n.change(ctx, false, func(c raft.Configuration) (raft.Configuration, error) {
		return versioncheck.Finish(c, confirmed, to)
	})
	return err
}

// sender delivers an announcement to the leader, and returns the resulting configuration.
type sender func(*announcement) (raft.Configuration, error)

// announceHeld sends an announcement. A leader of release 0.4.0 or earlier ignores Supports and
// records no version. announceHeld then derives the version from the response, and sends it.
func announceHeld(a announcement, send sender) (raft.Configuration, error) {
	conf, err := send(&a)
	if err != nil || a.Supports == 0 {
		return conf, err
	}
	a.Version = a.versionIn(&conf)
	if m, listed := conf.Member(a.ID); !listed || m.Version == a.Version {
		return conf, nil
	}
	return send(&a)
}

// newestSnapshot describes the snapshot that a new member would receive. Index is 0 if no snapshot
// exists.
func (n *Node) newestSnapshot() raft.SnapshotMeta {
	if n.snaps != nil {
		if info := n.snaps.newest.Load(); info != nil {
			return info.Meta
		}
	}
	return raft.SnapshotMeta{}
}

// readSnapshotVersion returns the command version required by the latest snapshot. The result is
// cached, because a rejected node keeps retrying.
func (n *Node) readSnapshotVersion() (snapshotVersion, error) {
	v := &n.versions
	v.mu.Lock()
	defer v.mu.Unlock()
	meta := n.newestSnapshot()
	if meta.Index == 0 {
		return snapshotVersion{}, nil
	}
	if meta.Index != v.snapshot.index {
		r, err := n.cfg.Snapshots.Open(meta.Index, meta.Term)
		if err != nil {
			return snapshotVersion{}, err
		}
		version, err := v.format.SnapshotVersion(r)
		if err := errors.Join(err, r.Close()); err != nil {
			return snapshotVersion{}, err
		}
		v.snapshot = snapshotVersion{meta.Index, version}
	}
	return v.snapshot, nil
}

// logTooOld logs a rejection, and repeats the message at most once per joinLogInterval.
func (n *Node) logTooOld(a *announcement, err error) {
	n.versions.mu.Lock()
	defer n.versions.mu.Unlock()
	if n.versions.logged.Allow(time.Now(), a.Address, err.Error()) {
		n.cfg.Logger.Error("rejected node because its version is too old",
			"peer", a.Name, "address", a.Address, "reason", err)
	}
}
