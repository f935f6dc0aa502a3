//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// TestUpgradeWithReleasedPrograms upgrades all nodes of each release since 0.3.0, rolls all of them
// back in place, upgrades them again, and finishes the upgrade. Meanwhile that release's programs hold
// locks, run shards, share jobs with the working tree's programs, and use every other feature. No lock
// may be lost, no job may repeat, and a backup of the released client must restore.
func TestUpgradeWithReleasedPrograms(t *testing.T) {
	t.Parallel()
	forEachRelease(t, "0.3.0", func(t *testing.T, from release) {
		t.Parallel()
		testReleasedPrograms(t, from)
	})
}

func testReleasedPrograms(t *testing.T, from release) {
	u := newUpgrade(t, from)
	hasRecords := from.AtLeast("0.4.0")
	p := newReleasedPrograms(u)
	j := newScheduledJobs(u)
	d := newShardDeployment(u, &deployedGroup{name: "small", count: 7, dir: t.TempDir()})
	defer d.checkSingleOwner() // also explains a group that fails to settle
	releases := newKeyReleases(t.Context(), u).(*keyReleases)
	u.loads = append(u.loads, &featureLoad{operate: releases.operate})
	daily, twiceDaily := j.runsOf(0)
	j.expectExecutions(1, oldCLI, "edited", daily)
	j.expectExecutions(1, newCLI, "old-leader", daily, "--once-by-time")

	// The programs run in rounds, because their processes would otherwise use all CPU time.
	round := func(what string) {
		p.useFeatures()
		if err := j.operate(t.Context()); err != nil {
			t.Errorf("jobs after the %s: %v", what, err)
		}
	}
	// Released programs meet a new leader, and then new programs meet a released leader.
	changeAll := func(what, bin string) {
		for i, nd := range u.Members {
			u.restartWith(what, nd, bin)
			u.serveUnder(u.Members[0])
			if i == 0 && hasRecords {
				d.replace(what, i, bin)
				d.expectReports(deployedWorkers)
			}
			if i != 1 {
				round(what + " of " + nd.Name)
			}
		}
	}
	replace := func(nd *node) {
		u.use(u.new)
		u.do("replacement", func() {
			nd.Terminate(t)
			u.join(nd, true)
		})
	}
	var backup string
	var backedUp scheduledJobs
	backUp := func() {
		backup = p.backUp()
		backedUp = *j
	}
	u.underLoad(func() {
		changeAll("upgrade", u.new)
		u.expectRollbackRelease(from.Version)
		if hasRecords {
			j.failAndRetry(daily)
			j.checkBackfill("backfill-before", daily, from.AtLeast("0.5.0"))
		}
		changeAll("rollback", u.old)

		// New members inherit the version limit, first from an old leader and then from a new one.
		replace(u.Members[0])
		u.restartWith("upgrade", u.Members[1], u.new)
		u.serveUnder(u.Members[0])
		u.expectFinishRejected(u.Members[2])
		replace(u.Members[2])
		replace(u.Members[1])
		if n := releases.rejected.Load(); n > 0 && !hasRecords {
			t.Errorf("%d duplicates were rejected before the finish, want the same grant for all", n)
		}
		backUp()
		u.finishUpgrade()
		u.serveUnder(u.Members[1])
		round("finish")
	})
	j.checkBackfill("backfill-after", daily, true)
	if hasRecords {
		backUp() // 0.3.0 cannot read a backup of a finished cluster
	} else {
		j.failAndRetry(daily)
	}
	u.features = append(u.features, releases)
	u.verify(u.cluster, "after the finish")

	// The release's mark counts for every caller, and with the option also for an edited schedule.
	j.expectExecutions(0, newCLI, "edited", twiceDaily, "--once-by-time")
	for _, caller := range scheduledCallers {
		j.expectExecutions(0, caller, "edited", daily)
	}
	d.settle("finish")
	d.stop()
	if hasRecords {
		d.expectState(client.ShardsStopped)
	}
	p.stopHolders()
	u.expectRollbackEnded(finishedRejection)
	j.checkHistories(daily)
	u.finish()

	for _, bin := range []string{u.new, u.old} {
		restored := u.restoreWith(bin, backup)
		testenv.Must(t, p.verify(t.Context(), restored))
		testenv.Must(t, backedUp.verify(t.Context(), restored))
		restored.Members[0].Terminate(t)
	}
}

// releasedPrograms runs the commands of the release from which a cluster is upgraded.
type releasedPrograms struct {
	u       *upgrade
	holders []*testenv.Process
	fences  map[string]uint64 // of the locks that the holders keep throughout
	rounds  int
	ids     map[string]bool
}

// newReleasedPrograms starts a holder of each kind of lock.
func newReleasedPrograms(u *upgrade) *releasedPrograms {
	p := &releasedPrograms{u: u, fences: map[string]uint64{}, ids: map[string]bool{}}
	observer := u.connectFeature(u.t.Context(), "observer")
	for name, args := range map[string][]string{
		"kept-exclusive": {"lock", "run", "kept-exclusive"},
		"kept-shared":    {"lock", "run", "kept-shared", "--shared"},
		"kept-semaphore": {"lock", "run", "kept-semaphore", "--limit", "3"},
		"kept-election":  {"election", "campaign", "kept-election", "--value", "v"},
	} {
		args = append(args, "--ttl", upgradeTTL.String(), "--", "sleep", "3600")
		p.holders = append(p.holders, testenv.Start(u.t, p.command(u.Profile.App, args...)))
		testenv.Eventually(u.t, name+" to be held", func() bool {
			info, err := observer.LockInfo(u.t.Context(), name)
			if err != nil || len(info.Holders) == 0 {
				return false
			}
			p.fences[name] = info.Holders[0].Fence
			return true
		})
	}
	p.run(u.Profile.App, "seq", "create", "invoices", "--dense")
	u.features = append(u.features, p)
	return p
}

func (p *releasedPrograms) command(user testenv.User, args ...string) *exec.Cmd {
	cmd := withLogin(exec.Command(p.u.old, args...), p.u.Profile, user)
	cmd.Env = append(cmd.Env, "COORDD_NATS_URL="+p.u.urls, "COORDD_TIMEOUT=1m")
	return cmd
}

// run returns the output of a command that must succeed.
func (p *releasedPrograms) run(user testenv.User, args ...string) string {
	p.u.t.Helper()
	cmd := p.command(user, args...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		p.u.t.Fatalf("%q of release %s returned %v, want success: %s", args, p.u.from.Version, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// useFeatures uses each feature that neither the holders, the jobs nor the shard workers cover.
func (p *releasedPrograms) useFeatures() {
	t, app, operator := p.u.t, p.u.Profile.App, p.u.Profile.Operator
	t.Helper()
	p.rounds++
	round := strconv.Itoa(p.rounds)
	for _, args := range [][]string{
		{"id", "next", "--format", "uuid7"}, {"id", "next", "--format", "snowflake"}, {"id", "timestamp"},
	} {
		id := p.run(app, args...)
		if p.ids[id] {
			t.Errorf("%q returned %s again, want a new ID", args, id)
		}
		p.ids[id] = true
	}
	if got := p.run(app, "seq", "run", "invoices", "--", "printenv", "COORDD_NUMBER"); got != round {
		t.Errorf("seq run reserved the number %q, want %s", got, round)
	}
	p.run(app, "lock", "resize", "kept-semaphore", "--limit", strconv.Itoa(3+p.rounds))
	p.run(app, "lock", "run", "unmarked", "--once", round, "--", "true")
	p.run(app, "lock", "unmark", "unmarked", round)
	if p.u.from.AtLeast("0.4.0") {
		p.run(app, "job", "forget", "unmarked")
		p.run(operator, "quota", "set", limitedNamespace, "--holds", round)
		p.run(operator, "fence", "advance", "--above", strconv.Itoa(p.rounds*advanceStep))
	}
}

// backUp saves a backup with the released client.
func (p *releasedPrograms) backUp() (file string) {
	file = filepath.Join(p.u.t.TempDir(), "backup.snap")
	p.run(p.u.Profile.Operator, "snapshot", "save", file)
	return file
}

// stopHolders checks that no holder has reported a loss, and stops them.
func (p *releasedPrograms) stopHolders() {
	for _, h := range p.holders {
		if !h.Running() {
			p.u.t.Errorf("%q has exited, want it to hold its lock throughout: %s", h.Cmd.Args, h.Tail())
		}
		_ = h.Stop() // the exit code is that of the terminated command
	}
}

func (p *releasedPrograms) operate(context.Context) error { return nil }

// verify checks that each holder has its first fencing token.
func (p *releasedPrograms) verify(ctx context.Context, c *cluster) error {
	reader, err := c.connectApp(ctx)
	if err != nil {
		return err
	}
	defer reader.Close()
	for name, fence := range p.fences {
		info, err := reader.LockInfo(ctx, name)
		if err != nil {
			return err
		}
		if len(info.Holders) != 1 || info.Holders[0].Fence != fence {
			return fmt.Errorf("%s has the holders %+v, want one with fencing token %d", name, info.Holders, fence)
		}
	}
	return nil
}
