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
	"sync/atomic"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const (
	upgradeClients = 4
	upgradeDrawers = 2 // clients that allocate strict IDs
	upgradeHolders = 3
	upgradeHeld    = 8 // locks per holder

	// upgradeTTL outlasts the time that all nodes are down, even on a busy host.
	upgradeTTL = 2 * time.Minute
)

var (
	flagUpgradePairs = flag.Int64("upgrade.pairs", 50, "number of lock/unlock pairs after each node change")
	flagUpgradePace  = flag.Duration("upgrade.pace", 10*time.Millisecond, "delay between the operations of a client")
)

// upgrade is a cluster that changes versions under load.
type upgrade struct {
	*workload
	from     release
	old, new string         // binaries
	tenants  tenantSettings // zero before 0.4.0
	features []feature
	loads    []*featureLoad
	stoppers []func() // end what the features run in the background

	strict sync.Mutex
	latest int64 // highest strict ID that any client has received
}

// featureLoad is an operation that the load repeats, and the number of its runs so far.
type featureLoad struct {
	operate func(context.Context) error
	ops     atomic.Int64
}

// TestUpgrade upgrades three nodes of each release under load, one at a time and the leader last.
// It then checks each rollback path: opening the upgraded directories with the release, restoring a
// backup, and a rolling downgrade under load. No operation may fail, every lock held at the start
// must be held at the end with the same fencing token, and no mark may be lost.
// [TestUpgradeWithReleasedPrograms] covers the finish.
func TestUpgrade(t *testing.T) {
	t.Parallel()
	forEachRelease(t, firstRelease, func(t *testing.T, r release) {
		t.Parallel()
		testUpgrade(t, r)
	})
}

// newUpgrade starts three nodes of a release.
func newUpgrade(t *testing.T, from release) *upgrade {
	u := &upgrade{from: from, old: from.binary(t), new: buildHashing(t)}
	c := newCluster(t, u.old, 3)
	c.Configure(testenv.ChartTimeouts...)
	if from.AtLeast("0.4.0") {
		u.tenants = newTenantSettings(c)
	}
	c.Configure(u.tenants.flags...)
	from.adapt(c.Members...)
	c.start(c.Members...)
	u.workload = newWorkload(c, locks)
	u.pace = *flagUpgradePace
	u.options = []client.Option{client.WithTTL(upgradeTTL)}
	if from.AtLeast("0.5.0") {
		u.expectRollbackRelease("") // a new cluster finishes by itself
	}
	return u
}

// adapt removes the flags that the release does not have from the nodes' command lines.
func (r release) adapt(nodes ...*node) {
	for _, nd := range nodes {
		nd.Unset(r.unknownFlags...)
	}
}

func testUpgrade(t *testing.T, from release) {
	u := newUpgrade(t, from)
	c := u.cluster
	unlock := u.holdThrough(upgradeHolders, upgradeHeld)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	u.addFeatures(ctx)

	u.underLoad(u.forward)
	u.verify(c, "after the upgrade")
	u.expectReplicas("agrees", u.Members...)
	u.expectRollbackRelease(from.Version)
	u.reopen()
	u.restore(t.TempDir())
	u.underLoad(u.downgrade)
	u.verify(c, "after the downgrade")

	unlock()
	u.finish()
}

// finish checks the history, and that no operation failed and no node lost a log entry.
func (u *upgrade) finish() {
	for _, stop := range u.stoppers {
		stop()
	}
	u.check()
	if len(u.errs) > 0 {
		u.t.Errorf("operations failed: %v", u.errs)
	}
	for _, nd := range u.Members {
		u.checkNoLogLoss(nd)
	}
}

// forward upgrades the nodes. Each version leads the other at some point, and an upgraded member is
// killed while old members remember its reported log position.
func (u *upgrade) forward() {
	// The backup makes the leader take a snapshot, which the new version later starts from.
	u.backUp(u.t.TempDir())
	u.use(u.new)
	last := u.waitLeader(nil)
	first := u.Others(last)
	upgrade := func(nd *node) { u.do("upgrade", func() { nd.Terminate(u.t); u.start(nd) }) }
	upgrade(first[0])
	u.serveUnder(last)
	if u.from.AtLeast("0.5.0") {
		u.expectUnfinishedUnderOldLeader()
	}
	u.do("kill", func() { first[0].Kill(); u.start(first[0]) })
	u.serveUnder(first[0])
	u.serveUnder(last)
	upgrade(first[1])
	u.serveUnder(last)
	upgrade(last)
	u.serveUnder(u.waitLeader(nil))
}

// restartWith restarts a node with another binary.
func (u *upgrade) restartWith(what string, nd *node, bin string) {
	u.use(bin)
	u.do(what, func() {
		nd.Terminate(u.t)
		u.start(nd)
	})
}

// verify checks the state of all features in c.
func (u *upgrade) verify(c *cluster, when string) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(u.t.Context(), testenv.Timeout)
	defer cancel()
	for _, f := range u.features {
		if err := f.verify(ctx, c); err != nil {
			u.t.Errorf("%s: %v", when, err)
		}
	}
}

// reopen starts the release on the upgraded directories, and then the new version again. All nodes
// stop in between, so no running peer can supply what a directory has lost.
func (u *upgrade) reopen() {
	u.stopAll()
	if u.from.rejection != "" {
		for _, nd := range u.Members {
			u.expectRejection(nd, "data directory "+nd.DataDir+": "+u.from.rejection, contents)
		}
	} else {
		u.use(u.old)
		u.start(u.Members...)
		u.verify(u.cluster, "after the release opened the upgraded directories")
		u.stopAll()
	}
	u.use(u.new)
	u.start(u.Members...)
	u.verify(u.cluster, "after a restart of all nodes")
	u.expectRollbackRelease(u.from.Version)
}

// stopAll shuts down one node and kills the others, to leave both kinds of directory.
func (u *upgrade) stopAll() {
	for i, nd := range u.Members {
		if i == 0 {
			nd.Terminate(u.t)
		} else {
			nd.Kill()
		}
	}
}

// expectRejection checks that the release rejects the node's directory with the message want, and
// changes nothing that read returns.
func (u *upgrade) expectRejection(nd *node, want string, read func(t *testing.T, dir string) map[string]string) {
	before := read(u.t, nd.DataDir)
	testenv.Must(u.t, nd.LaunchBinary(u.old))
	testenv.Eventually(u.t, "the release to reject the directory", func() bool { return nd.PID() == 0 })
	if code, out := nd.Process().ExitCode(), nd.Output(); code != 1 || !strings.Contains(out, want) {
		u.t.Errorf("%s: want exit code 1 and %q, got exit code %d and\n%s", nd.Name, want, code, out)
	}
	if after := read(u.t, nd.DataDir); !maps.Equal(before, after) {
		u.t.Errorf("the release changed the directory of %s from\n%v to\n%v", nd.Name, before, after)
	}
}

// backUp saves a snapshot in dir, retrying if the leader changes.
func (u *upgrade) backUp(dir string) (file string) {
	file = filepath.Join(dir, "backup.snap")
	testenv.Must(u.t, testenv.Poll("a backup", func() error {
		_, err := u.operate("snapshot", "save", file)
		return err
	}))
	return file
}

// restoreWith starts a cluster of one node from a backup.
func (u *upgrade) restoreWith(bin, file string) *cluster {
	data := filepath.Join(u.t.TempDir(), "restored")
	next := clusterIn(u.t, u.Profile, bin, data)
	next.Configure(u.tenants.flags...)
	u.from.adapt(next.Members...)
	next.must(next.coordd("snapshot", "restore", file, "--name", "n1", "--cluster", next.Members[0].Flag("--cluster"), "--data-dir", data, "--domain", "40001"))
	next.start(next.Members...)
	return next
}

// restore starts a cluster of the release from a backup that the new version made.
func (u *upgrade) restore(dir string) {
	next := u.restoreWith(u.old, u.backUp(dir))
	c, err := next.connectApp(u.t.Context())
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
	u.verify(next, "in the restored cluster")
	next.Members[0].Terminate(u.t)
}

// downgrade downgrades one node at a time. A release that rejects upgraded directories replaces
// each member with an empty one. Any other release replaces one member and restarts the others in
// place.
func (u *upgrade) downgrade() {
	u.use(u.old)
	for i, nd := range u.Members {
		if u.from.rejection != "" || i == 0 {
			u.do("replacement", func() { nd.Terminate(u.t); u.join(nd, true) })
		} else {
			u.do("downgrade in place", func() { nd.Terminate(u.t); u.start(nd) })
		}
		u.serveUnder(u.waitLeader(nil))
	}
	u.expectVoters("n1", "n2", "n3")
}

// underLoad runs change while clients lock, unlock and allocate IDs, and reports the resulting
// outages.
func (u *upgrade) underLoad(change func()) {
	ctx, cancel := context.WithCancel(u.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { u.run(ctx, upgradeClients) })
	for id := range upgradeDrawers {
		wg.Go(func() { u.drawStrict(ctx, id) })
	}
	for _, f := range u.loads {
		wg.Go(func() { u.runFeature(ctx, f) })
	}
	stop := func() { cancel(); wg.Wait() }
	defer stop()
	u.serveUnder(u.waitLeader(nil))
	u.changes = nil
	change()
	stop()
	u.reportPauses(10 * time.Second)
}

// runFeature performs operations of f until ctx is done.
func (u *upgrade) runFeature(ctx context.Context, f *featureLoad) {
	for ; ctx.Err() == nil; pause(ctx, 5*u.pace) {
		op, cancel := bounded()
		if err := f.operate(op); err != nil {
			u.fail("feature", err)
		}
		cancel()
		f.ops.Add(1)
	}
}

// serveUnder makes a node the leader until the clients and each feature have completed some
// operations.
func (u *upgrade) serveUnder(nd *node) {
	u.t.Helper()
	// A status request needs a new connection, so the term shows whether the node led in between.
	for served := false; !served; {
		term := termAsLeader(nd)
		if term == 0 {
			u.lead(nd)
			continue
		}
		for goal := u.ops.Load() + *flagUpgradePairs; u.ops.Load() < goal; {
			u.waitFor(1)
		}
		served = termAsLeader(nd) == term
	}
	for _, f := range u.loads {
		goal := f.ops.Load() + 2 // one may have started under the previous leader
		testenv.Eventually(u.t, "an operation of each feature", func() bool { return f.ops.Load() >= goal })
	}
}

// termAsLeader returns the term in which the node leads, or 0 if the node does not report that role.
func termAsLeader(nd *node) uint64 {
	if st, err := queryStatus(nd); err == nil && st.Role == "leader" {
		return st.Term
	}
	return 0
}

// checkNoLogLoss checks that a node never logged a loss of entries, whether detected locally or by
// a peer.
func (u *upgrade) checkNoLogLoss(nd *node) {
	b, err := os.ReadFile(nd.Log)
	if err != nil {
		u.t.Error(err)
	}
	for line := range strings.Lines(string(b)) {
		if logLoss.MatchString(line) {
			u.t.Errorf("%s: %s", nd.Name, line)
		}
	}
}

// drawStrict allocates IDs until ctx is done, and checks that they follow the order of the calls
// across all clients.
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
		u.recordID(fmt.Sprint("strict ", n))
		if seen(n); n <= before {
			u.t.Errorf("got strict ID %d after %d", n, before)
		}
	}
}

// contents returns a hash of each file in a data directory, except the LOCK file, which names the
// last process that opened it.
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
