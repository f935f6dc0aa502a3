//go:build integration

package datadir_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/daemon/config"
	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/test/testenv/nodetest"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

// TestDataDirCorruptionAdviceDependsOnPeers corrupts the directory of one of three members. The
// advice depends on which peers are reachable, and recovery is rejected while they have a quorum.
func TestDataDirCorruptionAdviceDependsOnPeers(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, cfgs)
	nodes[2].Stop()
	whole := datadir.RecoverOptions{DataDir: cfgs[2].DataDir, AcceptLoss: true}
	var lives *datadir.MajorityReachableError
	if _, err := datadir.Recover(t.Context(), whole); !errors.As(err, &lives) || strings.Join(lives.Reachable, " ") != "n1 n2" {
		t.Errorf("with a reachable quorum: %v", err)
	}
	if err := os.Remove(filepath.Join(cfgs[2].DataDir, "badger", "MANIFEST")); err != nil {
		t.Fatal(err)
	}
	start := func(wants, never string) {
		t.Helper()
		err := nodetest.Start(t, cfgs[2]).Wait()
		var refused *badgerlog.RefusedError
		if !errors.As(err, &refused) || !strings.Contains(refused.Advice, wants) || strings.Contains(refused.Advice, never) {
			t.Errorf("got %v, want advice with %q and without %q", err, wants, never)
		}
	}
	start("a quorum is reachable (n1 and n2) and has this member's data: move the directory aside, run `coordd member replace n3`", "recover")
	nodes[1].Stop()
	start("the reachable members (n1) are not a quorum: start the other members first", "replace")
	nodes[0].Stop()
	start("no other member is reachable: start the other members first", "replace")
}

// TestDataDirOfAnotherMemberIsRejected starts a member on a copy of another member's directory. The
// advice must not lead to running that member twice.
func TestDataDirOfAnotherMemberIsRejected(t *testing.T) {
	t.Parallel()
	cfgs := nodetest.ClusterConfigs(t, 3)
	nodes := nodetest.StartAll(t, cfgs)
	nodes[1].Stop()
	nodes[2].Stop()
	wrong := cfgs[2]
	wrong.DataDir = cfgs[1].DataDir
	start := func(wants string) {
		t.Helper()
		err := nodetest.Start(t, wrong).Wait()
		var refused *badgerlog.RefusedError
		if !errors.As(err, &refused) || !errors.Is(err, badgerlog.ErrForeign) || !strings.HasPrefix(refused.Advice, wants) {
			t.Errorf("got %v, want advice %q", err, wants)
		}
	}
	start("the directory is intact, but --peers lists n2 at " + cfgs[1].Peers[1].Address + ": move the directory to that host")
	image := t.TempDir()
	if err := os.CopyFS(image, os.DirFS(cfgs[1].DataDir)); err != nil {
		t.Fatal(err)
	}
	wrong.DataDir = image
	nodes[1] = nodetest.Start(t, cfgs[1])
	nodes[1].WaitReady()
	start("n2 is running at " + cfgs[1].Peers[1].Address)
}

func TestDataDirOfUnconfiguredStartNamesRemedy(t *testing.T) {
	t.Parallel()
	unconfigured := nodetest.SingleConfig(t, "host")
	n := nodetest.Start(t, unconfigured)
	n.WaitReady()
	n.Stop()
	withPeers := nodetest.ClusterConfigs(t, 3)[0]
	withJoin := nodetest.SingleConfig(t, "n4")
	withJoin.Join = []string{nodetest.FreeAddr(t)}
	otherCluster := nodetest.SingleConfig(t, "host")
	otherCluster.Cluster = "prod"
	otherCluster.Join = withJoin.Join
	for name, cfg := range map[string]config.Config{"peers": withPeers, "join": withJoin, "cluster": otherCluster} {
		cfg.DataDir = unconfigured.DataDir
		const want = "move the directory's contents aside"
		err := nodetest.Start(t, cfg).Wait()
		if !errors.Is(err, badgerlog.ErrForeign) || !strings.Contains(err.Error(), want) {
			t.Errorf("a start with another %s returned %v, want ErrForeign with %q", name, err, want)
		}
	}
}
