//go:build e2e

package e2e

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

// The steps of TestUpgradeShardHealth.

var (
	shardBatchCommand   = strings.Replace(shardCommand, "sleep 3600", "sleep 1.2", 1)
	shardFailingCommand = shardBatchCommand + "\nexit 1"
)

// addMixedGroup starts a group with one old worker.
func (d *shardDeployment) addMixedGroup(name string) *deployedGroup {
	g := &deployedGroup{name: name, count: 6, dir: d.t.TempDir()}
	g.workers = append(g.workers, d.start(g, "old", d.u.old))
	d.groups = append(d.groups, g)
	d.awaitGroup(g, "all shards to run", g.checkSettled)
	return g
}

func (d *shardDeployment) addWorker(g *deployedGroup, name, script string) {
	g.workers = append(g.workers, d.startCommand(g, name, d.u.new, script, upgradeTTL))
}

func (d *shardDeployment) stopGroup(g *deployedGroup) {
	for _, w := range g.workers {
		testenv.Must(d.t, w.Stop())
	}
	g.workers = nil
}

func (d *shardDeployment) awaitGroup(g *deployedGroup, what string, check func(client.ShardsInfo) error) {
	d.t.Helper()
	testenv.Must(d.t, testenv.PollFor(testenv.Timeout, what+" in group "+g.name, func() error {
		info, err := d.observer.ShardsInfo(d.t.Context(), g.name)
		if err != nil {
			return err
		}
		return check(info)
	}))
}

// expectSuccessfulBatches waits until each shard of the new worker has started four more times.
func (d *shardDeployment) expectSuccessfulBatches(g *deployedGroup) {
	d.t.Helper()
	fences := map[int][]uint64{}
	d.awaitGroup(g, "four batches", func(info client.ShardsInfo) error {
		if info.Failing > 0 {
			d.t.Fatalf("ShardsInfo returned the reports %+v, want no failing shard", info.Reports)
		}
		finished := 0
		for _, s := range info.Shards {
			if s.Owner == "new" && !slices.Contains(fences[s.Shard], s.Fence) {
				fences[s.Shard] = append(fences[s.Shard], s.Fence)
			}
			if len(fences[s.Shard]) > 4 {
				finished++
			}
		}
		if finished != g.count/2 || info.State != client.ShardsOK {
			return fmt.Errorf("the group is %s with the tokens %v, want OK and five for each new shard", info.State, fences)
		}
		return nil
	})
}

func (d *shardDeployment) expectFailingWorkerVacates(name string) {
	d.t.Helper()
	g := d.addMixedGroup(name)
	defer d.stopGroup(g)
	d.addWorker(g, "new", shardFailingCommand)
	d.awaitGroup(g, "the old worker to take over", func(info client.ShardsInfo) error {
		vacated := slices.ContainsFunc(info.Reports, func(r client.ShardReport) bool {
			return r.Worker == "new" && r.Broken && r.Phase == client.ShardWaiting
		})
		if !vacated || slices.ContainsFunc(info.Shards, func(s client.ShardInfo) bool { return s.Owner != "old" }) {
			return fmt.Errorf("ShardsInfo returned %+v, want a broken worker without shards", info)
		}
		return nil
	})
}

// expectHungCallIsStuck starts and stops an old worker beside a new one whose canceled calls hang.
func (d *shardDeployment) expectHungCallIsStuck(name string) {
	d.t.Helper()
	g := &deployedGroup{name: name, count: 2, dir: d.t.TempDir()}
	ctx, cancel := context.WithCancel(d.t.Context())
	exited := make(chan struct{})
	defer func() {
		cancel()
		<-exited
	}()
	go func() {
		defer close(exited)
		// Run returns only the error of ctx.
		_ = d.observer.Shards(name, g.count).Run(ctx, func(context.Context, int, *client.Lock) error {
			<-ctx.Done()
			return nil
		})
	}()
	awaitShard := func(what string, matches func(client.ShardInfo) bool) {
		d.awaitGroup(g, what, func(info client.ShardsInfo) error {
			if !slices.ContainsFunc(info.Shards, matches) {
				return fmt.Errorf("ShardsInfo returned the shards %+v", info.Shards)
			}
			return nil
		})
	}
	awaitShard("an owner", func(s client.ShardInfo) bool { return s.Owner != "" })
	old := d.start(g, "old", d.u.old)
	awaitShard("a handover", func(s client.ShardInfo) bool { return s.Handover > time.Second })
	testenv.Must(d.t, old.Stop())
	awaitShard("a stuck shard", func(s client.ShardInfo) bool { return s.Stuck && s.Assigned == s.Owner })
}

// expectOneCrash kills two new workers of one host, whose replacements must not wait.
func (d *shardDeployment) expectOneCrash(name string) {
	d.t.Helper()
	g := d.addMixedGroup(name)
	defer d.stopGroup(g)
	boot := func(pids ...int) {
		for _, pid := range pids {
			name := fmt.Sprintf("app[%d]@host", pid)
			g.workers = append(g.workers, d.startCommand(g, name, d.u.new, shardCommand, 10*time.Second))
		}
		d.awaitGroup(g, "even loads", g.checkSettled)
	}
	boot(1, 2)
	for _, w := range g.workers[1:] {
		w.Kill()
	}
	g.workers = g.workers[:1]
	d.awaitGroup(g, "the old worker to take over", g.checkSettled)
	boot(3, 4)
	for _, w := range g.workers[1:] {
		if output := w.Output(); strings.Contains(output, "crashed repeatedly") {
			d.t.Errorf("%s logged %q, want no probation after one crash", w.name, output)
		}
	}
}
