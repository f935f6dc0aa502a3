//go:build integration

package server

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/coordd/coordd/internal/daemon/datadir"
	"github.com/coordd/coordd/internal/raft/fork"
	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/raft/storage/badgerlog"
)

func checksums(t *testing.T, dir string) map[string][32]byte {
	t.Helper()
	sums := make(map[string][32]byte)
	testenv.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(path)
		sums[path] = sha256.Sum256(content)
		return err
	}))
	return sums
}

func TestNodeWithAnotherHistoryStopsUntilRecovered(t *testing.T) {
	t.Parallel()
	var peers, dirs []string
	for i, address := range testenv.Addresses(t, 3) {
		peers = append(peers, fmt.Sprintf("n%d=%s", i, address))
		dirs = append(dirs, t.TempDir())
	}
	member := func(i int) Config {
		return Config{Name: fmt.Sprint("n", i), DataDir: dirs[i], Peers: peers,
			Settings: map[string]string{"election-timeout-min": "1s"}}
	}
	startAll := func(members ...int) (nodes []*Server) {
		for _, i := range members {
			nodes = append(nodes, start(t, member(i)))
		}
		for _, s := range nodes {
			testenv.Must(t, s.Ready(bounded(t)))
		}
		return nodes
	}
	stopAll := func(nodes []*Server) {
		for _, s := range nodes {
			s.abort()
			_ = s.Stop(bounded(t)) // reports the waits that abort has skipped
		}
	}
	stopAll(startAll(0, 1, 2))
	oldCopy := t.TempDir()
	testenv.Must(t, os.CopyFS(oldCopy, os.DirFS(dirs[0])))
	first := startAll(1, 0)
	c := connect(t, first[0])
	lock(t, c, "payroll")
	lock(t, c, "stores-the-commit-index")
	stopAll(first)
	lost := first[0].node.Raft().Status()
	dirs[0] = oldCopy
	second := startAll(0, 2)
	// With a later term, the survivor could become the leader.
	for second[0].node.Raft().Status().Term < lost.Term {
		stopAll(second)
		second = startAll(0, 2)
	}

	survivor := start(t, member(1))
	testenv.Eventually(t, "the survivor's failure", func() bool { return survivor.Err() != nil })
	testenv.Eventually(t, "the leader to report the conflict", func() bool {
		return slices.ContainsFunc(second, func(s *Server) bool {
			return slices.Contains(s.node.Raft().Status().RefusedBy, "n1: "+fork.Rejection)
		})
	})
	before := checksums(t, dirs[1])
	_, restartErr := Start(bounded(t), member(1))
	for operation, err := range map[string]error{"Err": survivor.Err(), "Start": restartErr} {
		for _, step := range []string{"advance the counters", "`coordd member replace`", "others' directories"} {
			if !errors.Is(err, badgerlog.ErrDiverged) || !strings.Contains(err.Error(), step) {
				t.Fatalf("%s returned %v, want ErrDiverged with %q", operation, err, step)
			}
		}
	}
	if diff := cmp.Diff(before, checksums(t, dirs[1])); diff != "" {
		t.Errorf("Start changed files, want no change:\n%s", diff)
	}

	stopAll(second)
	_, err := datadir.Recover(bounded(t), datadir.RecoverOptions{DataDir: dirs[1], AcceptLoss: true, Force: true})
	testenv.Must(t, err)
	startAll(1)
}
