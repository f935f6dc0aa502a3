//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

const deployedWorkers = 3

// shardCommand appends a line to its shard's file, and holds a kernel lock on that file until it
// exits. The slow exit exposes a worker that releases a shard too early.
const shardCommand = `
exec 9>>"$1/$COORDD_SHARD"
flock -n 9
[ $? = 1 ] && overlap=true || overlap=false
trap 'sleep 0.1; exit 0' TERM
sleep 3600 9>&- &
echo "$2 $COORDD_FENCE $$ $overlap" >&9
wait`

// TestUpgradeShardWorkers deploys new workers over those of 0.3.0 and back, under load, against old,
// mixed and new nodes. No shard may have two owners, and all shards must run after each step. The
// cluster must store no report of a worker until the upgrade is finished.
func TestUpgradeShardWorkers(t *testing.T) {
	t.Parallel()
	u := newUpgrade(t, releaseOf("0.3.0"))
	// The versions assign the small group differently, and the large group identically.
	d := newShardDeployment(u,
		&deployedGroup{name: "small", count: 7, dir: t.TempDir()},
		&deployedGroup{name: "large", count: 96, dir: t.TempDir()})
	defer d.checkSingleOwner() // also explains a group that fails to settle

	last := u.waitLeader(nil)
	first := u.Others(last)
	u.underLoad(func() {
		d.deploy("new workers, old nodes", u.new)
		d.deploy("old workers, old nodes", u.old)

		u.restartWith("upgrade", first[0], u.new)
		u.restartWith("upgrade", first[1], u.new)
		u.serveUnder(first[0])
		d.replace("new worker, mixed nodes", 0, u.new)
		d.expectReports(0)
		d.replace("old worker, mixed nodes", 0, u.old)

		// A new worker does not end the rollback.
		u.restartWith("upgrade", last, u.new)
		d.replace("new worker, new nodes", 0, u.new)
		d.expectReports(0)
		u.restartWith("downgrade in place", first[0], u.old)
		u.serveUnder(first[0])
		u.restartWith("upgrade", first[0], u.new)
		u.serveUnder(last)

		u.finishUpgrade()
		d.deploy("new workers, new nodes", u.new)
		d.expectReports(deployedWorkers)
		d.deploy("old workers, new nodes", u.old)
		d.expectReports(0)
	})
	d.expectState(client.ShardsOK)
	d.stop()
	d.expectState(client.ShardsStopped)

	u.finish()
}

// TestUpgradeShardHealth runs workers of 0.4.0 and new workers in the same groups, against old nodes,
// and against new nodes before and after the upgrade is finished.
func TestUpgradeShardHealth(t *testing.T) {
	t.Parallel()
	u := newUpgrade(t, releaseOf("0.4.0"))
	d := newShardDeployment(u)
	defer d.checkSingleOwner()
	u.underLoad(func() {
		// This group keeps restarting its commands through the whole upgrade.
		batches := d.addMixedGroup("batches")
		d.addWorker(batches, "new", shardBatchCommand)
		checkHealth := func(stage string) {
			d.expectSuccessfulBatches(batches)
			d.expectFailingWorkerVacates(stage + "-failing")
			d.expectHungCallIsStuck(stage + "-hung")
			d.expectOneCrash(stage + "-crash")
		}
		checkHealth("old")
		for _, nd := range u.Members {
			u.restartWith("upgrade", nd, u.new)
			u.serveUnder(u.waitLeader(nil))
		}
		checkHealth("unfinished")
		u.finishUpgrade()
		checkHealth("finished")
	})
	d.stop()
	u.finish()
}

// shardDeployment runs `coordd shard run` workers for several groups.
type shardDeployment struct {
	t        *testing.T
	u        *upgrade
	observer *client.Client
	groups   []*deployedGroup
	names    int // number of worker names used
}

type deployedGroup struct {
	name    string
	count   int
	dir     string // one file for each shard
	workers []deployedWorker
}

type deployedWorker struct {
	*testenv.Process
	name string
}

// shardStart is a line that shardCommand wrote.
type shardStart struct {
	worker  string
	fence   uint64
	pid     int
	overlap bool // another command of the shard was running
}

// newShardDeployment starts old workers.
func newShardDeployment(u *upgrade, groups ...*deployedGroup) *shardDeployment {
	t := u.t
	_, err := exec.LookPath("flock")
	testenv.Must(t, err)
	observer, err := u.connectApp(t.Context())
	testenv.Must(t, err)
	t.Cleanup(func() { _ = observer.Close() }) // after a failure the cluster may be down
	d := &shardDeployment{t: t, u: u, observer: observer, groups: groups}
	for _, g := range d.groups {
		for range deployedWorkers {
			g.workers = append(g.workers, d.start(g, d.newName(), u.old))
		}
	}
	d.settle("first start")
	return d
}

func (d *shardDeployment) newName() string {
	d.names++
	return fmt.Sprint("w", d.names)
}

func (d *shardDeployment) start(g *deployedGroup, name, bin string) deployedWorker {
	return d.startCommand(g, name, bin, shardCommand, upgradeTTL)
}

func (d *shardDeployment) startCommand(g *deployedGroup, name, bin, script string, ttl time.Duration) deployedWorker {
	cmd := exec.Command(bin, "shard", "run", g.name, "--count", strconv.Itoa(g.count), "--worker", name,
		"--nats-url", d.u.urls, "--timeout", "1m", "--ttl", ttl.String(),
		"--", "sh", "-c", script, "sh", g.dir, name)
	return deployedWorker{testenv.Start(d.t, withLogin(cmd, d.u.Profile, d.u.Profile.App)), name}
}

// stop stops all workers.
func (d *shardDeployment) stop() {
	for _, g := range d.groups {
		for _, w := range g.workers {
			testenv.Must(d.t, w.Stop())
		}
	}
}

// deploy replaces the workers of each group, one at a time.
func (d *shardDeployment) deploy(step, bin string) {
	for i := range deployedWorkers {
		d.replace(step, i, bin)
	}
}

// replace replaces worker i of each group. Worker 0 restarts under its name, as in a StatefulSet.
// Any other worker leaves while its replacement joins, as in a Deployment.
func (d *shardDeployment) replace(step string, i int, bin string) {
	began := time.Now()
	for _, g := range d.groups {
		previous := g.workers[i]
		if i == 0 {
			testenv.Must(d.t, previous.Stop())
			g.workers[i] = d.start(g, previous.name, bin)
			continue
		}
		next := d.start(g, d.newName(), bin)
		g.workers[i] = next
		testenv.Eventually(d.t, next.name+" to join", func() bool {
			member, err := d.observer.LockInfo(d.t.Context(), "shards/"+g.name+"/m/"+next.name)
			return err == nil && len(member.Holders) > 0
		})
		testenv.Must(d.t, previous.Stop())
	}
	d.settle(step)
	d.t.Logf("%s: replaced worker %d in %v", step, i, time.Since(began).Round(time.Millisecond))
}

// await polls each group until check accepts the group.
func (d *shardDeployment) await(
	timeout time.Duration, what string, check func(*deployedGroup, client.ShardsInfo) error,
) {
	d.t.Helper()
	for _, g := range d.groups {
		testenv.Must(d.t, testenv.PollFor(timeout, what+" in group "+g.name, func() error {
			info, err := d.observer.ShardsInfo(d.t.Context(), g.name)
			if err != nil {
				return err
			}
			return check(g, info)
		}))
	}
}

// settle waits until every shard runs at its assigned worker. The timeout is too short for the
// expiry of a session to repair a failed handover.
func (d *shardDeployment) settle(step string) {
	d.t.Helper()
	d.await(upgradeTTL/2, "all shards to run ("+step+")", (*deployedGroup).checkSettled)
}

func (d *shardDeployment) expectState(want client.ShardsState) {
	d.t.Helper()
	d.await(testenv.Timeout, "the state", func(g *deployedGroup, info client.ShardsInfo) error {
		if info.State != want || info.RecordedCount != g.count {
			return fmt.Errorf("ShardsInfo returned state %q and recorded count %d, want %q and %d",
				info.State, info.RecordedCount, want, g.count)
		}
		return nil
	})
}

// expectReports waits until each group has n reports. A deploy must not count as a crash.
func (d *shardDeployment) expectReports(n int) {
	d.t.Helper()
	d.await(testenv.Timeout, "the reports", func(_ *deployedGroup, info client.ShardsInfo) error {
		crashed := slices.ContainsFunc(info.Reports, func(r client.ShardReport) bool { return r.Crashed })
		if crashed || len(info.Reports) != n {
			return fmt.Errorf("ShardsInfo returned the reports %+v, want %d and no crash", info.Reports, n)
		}
		return nil
	})
}

// checkSingleOwner checks that the commands of a shard never overlapped, and had increasing tokens.
func (d *shardDeployment) checkSingleOwner() {
	for _, g := range d.groups {
		total := 0
		for shard := range g.count {
			starts, err := g.starts(shard)
			testenv.Must(d.t, err)
			total += len(starts)
			var previous shardStart
			for _, s := range starts {
				if s.overlap || s.fence <= previous.fence {
					d.t.Errorf("group %s, shard %d: started %+v after %+v, want no overlap and a higher token",
						g.name, shard, s, previous)
				}
				previous = s
			}
		}
		d.t.Logf("group %s: %d shards started %d times", g.name, g.count, total)
	}
}

// checkSettled compares the cluster's view with the running commands.
func (g *deployedGroup) checkSettled(info client.ShardsInfo) error {
	if len(info.Shards) != g.count {
		return fmt.Errorf("ShardsInfo returned %d shards, want %d", len(info.Shards), g.count)
	}
	loads := map[string]int{}
	for _, s := range info.Shards {
		if s.Owner == "" || s.Owner != s.Assigned {
			return fmt.Errorf("shard %d has the owner %q, want %q", s.Shard, s.Owner, s.Assigned)
		}
		starts, err := g.starts(s.Shard)
		if err != nil {
			return err
		}
		latest := starts[len(starts)-1]
		if latest.worker != s.Owner || latest.fence != s.Fence {
			return fmt.Errorf("shard %d last started as %+v, want %s with token %d", s.Shard, latest, s.Owner, s.Fence)
		}
		if err := syscall.Kill(latest.pid, 0); err != nil {
			return fmt.Errorf("probe the command of shard %d: %w", s.Shard, err)
		}
		loads[s.Owner]++
	}
	for _, w := range g.workers {
		if want := g.count / len(g.workers); loads[w.name] < want {
			return fmt.Errorf("%s runs %d shards, want at least %d", w.name, loads[w.name], want)
		}
	}
	return nil
}

// starts returns the starts of a shard in order, or an error if the shard has never started.
func (g *deployedGroup) starts(shard int) ([]shardStart, error) {
	text, err := os.ReadFile(filepath.Join(g.dir, strconv.Itoa(shard)))
	if err != nil {
		return nil, err
	}
	var starts []shardStart
	for line := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n") {
		var s shardStart
		if _, err := fmt.Sscan(line, &s.worker, &s.fence, &s.pid, &s.overlap); err != nil {
			return nil, fmt.Errorf("parse the start %q of shard %d: %w", line, shard, err)
		}
		starts = append(starts, s)
	}
	return starts, nil
}
