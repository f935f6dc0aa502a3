//go:build e2e

package e2e

import (
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/coordd/coordd/pkg/client"
)

const (
	upgradeClients = 4
	upgradeDrawers = 2 // of strict IDs
	upgradeHolders = 3
	upgradeHeld    = 8 // locks of each holder
)

var flagUpgradePairs = flag.Int64("upgrade.pairs", 50, "how many locks are taken and released after each change of the nodes")

// upgrade is a cluster that goes from one version to another while clients work.
type upgrade struct {
	*workload
	old, new string // binaries

	strict sync.Mutex
	latest int64 // the greatest strict ID that anybody has
}

// TestUpgrade upgrades three nodes of the released version under load, one after the other, the leader last; shows that the
// released version refuses their directories and leaves them whole; and goes back to it, by a backup and by replacing each
// member. No operation may fail, and who holds a lock at the beginning has it at the end, with the same fence.
func TestUpgrade(t *testing.T) {
	u := &upgrade{old: releasedBinary(t), new: buildBinary(t)}
	c := newCluster(t, u.old, 3)
	c.configure("--election-timeout-min", "500ms", "--election-timeout-max", "1s")
	c.start(c.nodes...)
	u.workload = newWorkload(c, locks)
	u.pace = 10 * time.Millisecond
	// All nodes are down for a while, on a busy machine for longer than a session lives otherwise.
	u.options = []client.Option{client.WithTTL(2 * time.Minute)}
	release := u.holdThrough(upgradeHolders, upgradeHeld)

	u.underLoad(u.forward)
	u.refuse()
	u.restore(t.TempDir())
	u.underLoad(u.back)

	release()
	u.check()
	if len(u.errs) > 0 {
		t.Errorf("operations failed: %v", u.errs)
	}
	for _, nd := range c.nodes {
		u.missedNothing(nd)
	}
}

// forward upgrades the nodes. Both versions lead the other one meanwhile, and a new member is killed beside old ones, which
// remember what it said of its log.
func (u *upgrade) forward() {
	u.bin = u.new
	last := u.waitLeader(nil)
	first := u.others(last)
	upgrade := func(nd *node) { u.do("upgrade", func() { nd.terminate(u.t); u.start(nd) }) }
	upgrade(first[0])
	u.serveUnder(last)
	u.do("kill", func() { first[0].kill(); u.start(first[0]) })
	u.serveUnder(first[0])
	u.serveUnder(last)
	upgrade(first[1])
	u.serveUnder(last)
	upgrade(last)
	u.serveUnder(u.waitLeader(nil))
}

// refuse starts the released version on each directory, and then all nodes as they were, with nobody beside them who could give
// them what is missing.
func (u *upgrade) refuse() {
	for i, nd := range u.nodes {
		if i == 0 {
			nd.terminate(u.t)
		} else {
			nd.kill()
		}
	}
	for _, nd := range u.nodes {
		before := contents(u.t, nd.dataDir)
		if err := nd.start(u.old); err != nil {
			u.t.Fatal(err)
		}
		eventually(u.t, "the released version refuses", func() bool { return nd.pid() == 0 })
		said := nd.said()
		if code := nd.cmd.ProcessState.ExitCode(); code != 1 || !strings.Contains(said, "data directory "+nd.dataDir+": no slot of the sidecar can be read") {
			u.t.Errorf("the released version does not refuse the directory of %s: it ends with exit code %d and says\n%s", nd.name, code, said)
		}
		if after := contents(u.t, nd.dataDir); !maps.Equal(before, after) {
			u.t.Errorf("the released version changed the directory of %s from\n%v to\n%v", nd.name, before, after)
		}
	}
	u.start(u.nodes...)
}

// restore has the released version begin a cluster with a backup of this one.
func (u *upgrade) restore(dir string) {
	file, data := filepath.Join(dir, "backup.snap"), filepath.Join(dir, "restored")
	u.must(u.operate("snapshot", "save", file))
	next := clusterIn(u.t, u.old, data)
	next.must(next.coordd("snapshot", "restore", file, "--name", "n1", "--cluster", "e2e", "--data-dir", data, "--domain", "40001"))
	next.start(next.nodes...)
	c, err := client.Connect(u.t.Context(), next.urls())
	if err != nil {
		u.t.Fatal(err)
	}
	defer c.Close()
	held := 0
	for l, err := range c.ListLocks(u.t.Context(), "held/") {
		if err != nil {
			u.t.Fatal(err)
		}
		held += len(l.Holders)
	}
	if held != upgradeHolders*upgradeHeld {
		u.t.Errorf("%d locks are held in the restored cluster, want %d", held, upgradeHolders*upgradeHeld)
	}
	next.nodes[0].terminate(u.t)
}

// back gives up the directory of each member, one after the other, and has the released version begin with an empty one.
func (u *upgrade) back() {
	u.bin = u.old
	for _, nd := range u.nodes {
		u.do("return", func() { nd.terminate(u.t); u.join(nd, true) })
		u.serveUnder(u.waitLeader(nil))
	}
	u.expectVoters("n1", "n2", "n3")
}

// underLoad changes the nodes while clients lock, unlock and draw IDs, and says for how long that was in their way.
func (u *upgrade) underLoad(change func()) {
	ctx, cancel := context.WithCancel(u.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { u.run(ctx, upgradeClients) })
	for id := range upgradeDrawers {
		wg.Go(func() { u.drawStrict(ctx, id) })
	}
	stop := func() { cancel(); wg.Wait() }
	defer stop()
	u.serveUnder(u.waitLeader(nil))
	u.changes = nil
	change()
	stop()
	u.reportPauses(10 * time.Second)
}

// serveUnder has a node lead while clients do some work.
func (u *upgrade) serveUnder(nd *node) {
	u.t.Helper()
	for from := u.ops.Load(); u.ops.Load() < from+*flagUpgradePairs; u.waitFor(1) {
		if u.leader() != nd {
			u.lead(nd)
			from = u.ops.Load()
		}
	}
}

// missedNothing shows that a node never lacked anything of its log, by its own word or by that of a peer.
func (u *upgrade) missedNothing(nd *node) {
	b, err := os.ReadFile(nd.logPath)
	if err != nil {
		u.t.Error(err)
	}
	for line := range strings.Lines(string(b)) {
		if strings.Contains(line, "once acknowledged: recovering") || strings.Contains(line, "has seen more of this log") {
			u.t.Errorf("%s: %s", nd.name, line)
		}
	}
}

// drawStrict takes numbers that come in the order of the calls, over all clients, until ctx ends.
func (u *upgrade) drawStrict(ctx context.Context, id int) {
	c, err := u.connect(ctx, fmt.Sprintf("drawer-%d", id))
	if err != nil {
		u.fail("connect", err)
		return
	}
	defer c.Close()
	seq, err := c.Sequence(ctx, "upgrade-strict", client.Strict())
	if err != nil {
		u.fail("sequence", err)
		return
	}
	seen := func(n int64) int64 {
		u.strict.Lock()
		defer u.strict.Unlock()
		u.latest = max(u.latest, n)
		return u.latest
	}
	for ; ctx.Err() == nil; pause(ctx, u.pace) {
		before := seen(0)
		once, cancel := bounded()
		n, err := seq.Next(once)
		cancel()
		if err != nil {
			u.fail("strict ID", err)
			continue
		}
		u.given(fmt.Sprint("strict ", n))
		if seen(n); n <= before {
			u.t.Errorf("the strict ID %d came after %d", n, before)
		}
	}
}

// contents is a hash of each file in a data directory, but for the one that names the process that looked last.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || path == filepath.Join(dir, "LOCK") {
			return err
		}
		b, err := os.ReadFile(path)
		all[strings.TrimPrefix(path, dir)] = fmt.Sprintf("%x", sha256.Sum256(b))
		return err
	})
	if err != nil || len(all) == 0 {
		t.Fatalf("%d files in %s: %v", len(all), dir, err)
	}
	return all
}
