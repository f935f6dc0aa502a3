package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/internal/test/testenv/crash"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// A new WAL would let the old member start as if it had lost nothing.
func TestRecoverLeavesOldFilesUnchanged(t *testing.T) {
	t.Parallel()
	opt := badgerlog.Options{Dir: member(t, 2), ClusterName: "c", Member: config.MemberID("c", "n1")}
	log, err := badgerlog.Open(opt)
	testenv.Must(t, err)
	dir := crash.Image(t, opt.Dir)
	testenv.Must(t, log.Close())
	testenv.Must(t, os.Remove(filepath.Join(dir, "journal")))
	before := crash.Read(t, dir)

	_, err = datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true, Domain: 7})
	if !errors.Is(err, machine.ErrDomainNotGreater) {
		t.Fatalf("Recover into the old domain returned %v, want ErrDomainNotGreater", err)
	}
	if changed := before.Changes(crash.Read(t, dir)); len(changed) > 0 {
		t.Errorf("a rejected Recover changed the files %v, want no change", changed)
	}
	r, err := datadir.Recover(t.Context(), datadir.RecoverOptions{DataDir: dir, AcceptLoss: true})
	testenv.Must(t, err)
	if changed := before.Changes(crash.Read(t, r.Backup)); len(changed) > 0 {
		t.Errorf("Recover changed the files %v of its backup, want the old files", changed)
	}
}

func TestRepeatedRestoreLeavesFilesUnchanged(t *testing.T) {
	t.Parallel()
	opt := datadir.RestoreOptions{File: oldSnapshot(t), DataDir: t.TempDir(), Name: "n1", Domain: 8}
	_, err := datadir.Restore(t.Context(), opt)
	testenv.Must(t, err)
	before := crash.Read(t, opt.DataDir)
	_, err = datadir.Restore(t.Context(), opt)
	testenv.Must(t, err)
	if changed := before.Changes(crash.Read(t, opt.DataDir)); len(changed) > 0 {
		t.Errorf("the second Restore changed the files %v, want no change", changed)
	}
}
