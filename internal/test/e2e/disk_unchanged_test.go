//go:build disk

package e2e

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft/storage"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// checkUnchanged stops a node whose start was rejected, and compares its directory with the copy from
// before that start. If the log is unreadable, every file must be identical. A readable log may have
// moved from the WAL to Badger's tables before a snapshot or a peer rejected the start.
func (d *drill) checkUnchanged(nd *node) error {
	nd.Kill()
	changed := crash.Read(d.t, d.evidenceDir()).Changes(crash.Read(d.t, nd.DataDir))
	before, err := readLog(d.evidenceDir())
	if err == nil {
		defer before.Close()
		changed = slices.DeleteFunc(changed, func(name string) bool { return path.Ext(name) != ".snap" })
	}
	if len(changed) > 0 {
		return fmt.Errorf("the rejected start changed the files %v, want no change", changed)
	}
	if err != nil {
		return nil
	}
	after, err := readLog(nd.DataDir)
	if err != nil {
		return fmt.Errorf("the rejected start made the log unreadable: %w", err)
	}
	defer after.Close()
	return compareLogs(before, after)
}

func readLog(dir string) (storage.Log, error) {
	owner, err := badgerlog.Identify(dir)
	if err != nil {
		return nil, err
	}
	return badgerlog.OpenReadOnly(badgerlog.Options{Dir: dir, ClusterName: owner.ClusterName, Member: owner.Member})
}

// compareLogs relies on the hash chain: the hash of the last entry covers all earlier entries.
func compareLogs(before, after storage.Log) error {
	was, is := before.State(), after.State()
	if is.Base != was.Base || storage.CheckHardState(was.HardState, is.HardState) != nil {
		return fmt.Errorf("the rejected start left the base %+v and the hard state %+v, want %+v and %+v",
			is.Base, is.HardState, was.Base, was.HardState)
	}
	want, wantErr := before.Position(was.Last)
	got, gotErr := after.Position(was.Last)
	if err := errors.Join(wantErr, gotErr); err != nil || got != want {
		return fmt.Errorf("the rejected start left the log at %+v (%v), want %+v", got, err, want)
	}
	return nil
}
