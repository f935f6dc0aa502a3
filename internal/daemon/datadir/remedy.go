package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/coordd/coordd/internal/raft/memberfiles"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
	"github.com/coordd/coordd/pkg/raft/storage/snapstore"
)

// adviceWithoutQuorum returns the remedy for a rejected directory if the quorum is permanently lost.
// Recover needs a log that opens, and tolerates only the loss of the WAL.
func adviceWithoutQuorum(dir string, owner badgerlog.Identity, cause error) string {
	if errors.Is(cause, badgerlog.ErrJournalLost) {
		return "run `coordd member recover --accept-loss` on the most up-to-date data directory, " +
			"which can be this one; " +
			"if the command rejects every directory, " + adviceRestore(dir, owner)
	}
	return adviceUnrecoverable(dir, owner)
}

// adviceUnrecoverable returns the remedy for a directory that Recover cannot read.
func adviceUnrecoverable(dir string, owner badgerlog.Identity) string {
	return "run `coordd member recover --accept-loss` on the most up-to-date directory of another member; " +
		"if no other directory is intact, " + adviceRestore(dir, owner)
}

// adviceRestore returns the command that restores the newest intact snapshot in dir. Recover does
// not use that snapshot by itself, because a backup or another member may have later writes.
func adviceRestore(dir string, owner badgerlog.Identity) string {
	for _, path := range snapshotFiles(dir) {
		s, err := Inspect(path, nil)
		if err != nil || s.Domain == math.MaxUint16 {
			continue // the advice must name only a file that Restore accepts
		}
		return fmt.Sprintf("run `coordd snapshot restore %s --name %s --cluster %s --data-dir NEW_DIR`, "+
			"which discards the writes after index %d, or restore a newer backup",
			path, cmp.Or(owner.MemberName, "NAME"), cmp.Or(owner.ClusterName, "CLUSTER"), s.Index)
	}
	return "restore a backup with `coordd snapshot restore`"
}

// snapshotFiles returns the snapshots of a data directory that have a valid header, newest first.
// Unlike snapstore.Open, it changes nothing.
func snapshotFiles(dir string) []string {
	dir = filepath.Join(dir, SnapshotsDir)
	entries, _ := os.ReadDir(dir) // without a listing, the advice names a backup
	var paths []string
	index := map[string]uint64{}
	for _, f := range entries {
		if !strings.HasSuffix(f.Name(), ".snap") {
			continue
		}
		path := filepath.Join(dir, f.Name())
		if d, err := snapstore.Inspect(path); err == nil {
			paths = append(paths, path)
			index[path] = d.Meta.Index
		}
	}
	slices.SortFunc(paths, func(a, b string) int { return cmp.Compare(index[b], index[a]) })
	return paths
}

// explainUnrecoverable gives an error from readMember a remedy other than a recovery of dir.
func explainUnrecoverable(dir string, err error) error {
	owner, _ := badgerlog.Identify(dir) // the advice has placeholders for an unknown owner
	var rejected *badgerlog.RefusedError
	switch {
	case errors.As(err, &rejected):
		before, corrupt := strings.CutSuffix(rejected.Advice, badgerlog.AdviceReplace)
		if !corrupt {
			return err
		}
		explained := *rejected
		explained.Advice = before + adviceUnrecoverable(dir, owner)
		return &explained
	case errors.Is(err, badgerlog.ErrNoDirectory):
		if names, listErr := memberfiles.List(dir); len(names) == 0 {
			return errors.Join(err, listErr)
		}
		fallthrough
	case errors.Is(err, errNoSnapshot):
		return fmt.Errorf("%w (%s)", err, adviceUnrecoverable(dir, owner))
	}
	return err
}
