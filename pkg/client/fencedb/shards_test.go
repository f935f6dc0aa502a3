//go:build linux

package fencedb

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/test/testenv"
	"github.com/coordd/coordd/pkg/client"
)

var shardSeed = flag.Uint64("shards.seed", 0, "seed for the order and the targets of the faults in TestShardsUnderFaults; 0 for random")

const (
	shardWorkers  = 8
	takeoverLimit = shardTTL + 2*time.Second
)

// shardRun is the a cluster, a database and the workers of one group.
type shardRun struct {
	t        *testing.T
	rand     *rand.Rand
	cluster  *testenv.Cluster
	store    *store
	observer *client.Client

	all     []*workerProcess // every process that was started
	active  []*workerProcess // the processes that are running and not paused
	windows []faultWindow
}

// shardFaults each run once. A fault returns after the cluster has recovered.
var shardFaults = []struct {
	name   string
	inject func(*shardRun)
}{
	{"kill a worker", func(r *shardRun) { r.pick().Kill() }},
	{"stop a worker", func(r *shardRun) { ok(r.t, r.pick().Stop()) }},
	{"add a worker", func(r *shardRun) { r.add() }},
	{"restart a worker", func(r *shardRun) { r.restart(r.pickNew()) }},
	{"pause a worker", func(r *shardRun) { r.pause(func() {}) }},
	{"kill the leader", func(r *shardRun) {
		r.killLeader(func() {})
		r.settle(machineTime() + shardTTL) // all leases from the old leader have run out by then
	}},
	{"kill the leader and a worker", func(r *shardRun) { r.killLeader(r.pick().Kill) }},
	{"kill the leader, restart a worker", func(r *shardRun) {
		w := r.pickNew()
		r.killLeader(func() { r.restart(w) })
	}},
	{"restart a worker, kill two leaders", (*shardRun).restartAcrossElections},
	{"kill the leader, pause a worker", func(r *shardRun) { r.pause(func() { r.killLeader(func() {}) }) }},
	{"kill the leader during a join", func(r *shardRun) {
		leader, _ := r.waitLeader()
		w := r.add()
		testenv.Eventually(r.t, "the first shard of "+w.name, func() bool { return len(w.shards()) > 0 })
		leader.Kill()
		r.failOver()
	}},
	{"lose the quorum for 1.2 TTL", func(r *shardRun) { r.outage(shardTTL * 6 / 5) }},
	// Clients stop trying to close a lost session after two TTLs, so these sessions must expire.
	{"lose the quorum for 3.2 TTL", func(r *shardRun) { r.outage(shardTTL * 16 / 5) }},
}

// TestShardsUnderFaults runs worker processes that write to PostgreSQL while workers and nodes fail.
// No shard may have two owners, no stale write may commit, and every shard must have an owner
// within takeoverLimit of the cluster's recovery.
func TestShardsUnderFaults(t *testing.T) {
	seed := cmp.Or(*shardSeed, rand.Uint64N(1e9)+1)
	t.Logf("seed %d", seed)
	r := newShardRun(t)
	r.rand = rand.New(rand.NewPCG(seed, 0))

	// The history also explains a run that fails to settle.
	var end time.Duration
	defer func() { r.checkTakeovers(r.checkSafety(), end) }()

	r.step("start the workers", (*shardRun).replenish)
	for _, i := range r.rand.Perm(len(shardFaults)) {
		r.step(shardFaults[i].name, shardFaults[i].inject)
		if len(r.active) < shardWorkers {
			r.step("replace the worker", (*shardRun).replenish)
		}
	}
	end = machineTime()
	r.settle(end)
}

func newShardRun(t *testing.T) *shardRun {
	r := &shardRun{t: t, store: newStore(t, "pgx")}
	p := testenv.DefaultProfile(t)
	r.cluster = testenv.StartCluster(t, coorddBinary(), p, 3)
	r.store.exec(t, shardSchema)
	r.observer = must(client.Connect(bounded(t), r.cluster.NATSURLs(), login(p, p.App)))
	t.Cleanup(func() { _ = r.observer.Close() }) // after a failure the cluster may be down
	return r
}

// step injects a fault, and waits until the cluster is healthy and the group has settled.
func (r *shardRun) step(name string, inject func(*shardRun)) {
	r.openWindow(name)
	inject(r)
	ok(r.t, r.cluster.WaitReady())
	r.settle(machineTime())
}

func (r *shardRun) openWindow(name string) {
	r.t.Logf("%s %s", time.Now().Format("15:04:05.000"), name)
	now := machineTime()
	r.windows = append(r.windows, faultWindow{name: name, began: now, recovered: now})
}

func (r *shardRun) start(name string) *workerProcess {
	w := r.launch(name, hostHealthy)
	r.active = append(r.active, w)
	return w
}

// launch starts a worker that settle does not wait for.
func (r *shardRun) launch(name string, fault hostFault) *workerProcess {
	// PostgreSQL never crashes here, and its syncs would compete with those of the nodes.
	dsn := r.store.DSN + "&synchronous_commit=off"
	w := startWorker(r.t, shardJob{Name: name, URLs: r.cluster.NATSURLs(), DSN: dsn, Profile: r.cluster.Profile, Fault: fault})
	r.all = append(r.all, w)
	return w
}

func (r *shardRun) add() *workerProcess { return r.start(fmt.Sprint("w", len(r.all)+1)) }

func (r *shardRun) replenish() {
	for len(r.active) < shardWorkers {
		r.add()
	}
}

// pick removes a random worker from the active ones.
func (r *shardRun) pick() *workerProcess {
	i := r.rand.IntN(len(r.active))
	w := r.active[i]
	r.active = slices.Delete(r.active, i, i+1)
	return w
}

// pickNew replaces a random worker, and removes the replacement from the active ones. An older
// worker may have lost sessions in earlier faults, so its restart would count as a crash loop.
func (r *shardRun) pickNew() *workerProcess {
	window := &r.windows[len(r.windows)-1]
	fault := window.name
	window.name = "replace a worker"
	ok(r.t, r.pick().Stop())
	w := r.add()
	r.settle(machineTime())
	r.active = r.active[:len(r.active)-1]
	r.openWindow(fault)
	return w
}

// restart kills a worker and starts another with the same name, while the old session is alive.
func (r *shardRun) restart(w *workerProcess) {
	w.Kill()
	r.start(w.name)
}

// restartAcrossElections makes two new leaders extend the session of a killed worker. The worker's
// successor must not mistake that for the renewals of a running worker with its name.
func (r *shardRun) restartAcrossElections() {
	w := r.pickNew()
	name := "shards/" + shardGroup + "/m/" + w.name
	before, err := r.observer.LockInfo(r.t.Context(), name)
	ok(r.t, err)
	r.restart(w)
	for range 2 {
		ok(r.t, r.cluster.WaitReady())
		// A new leader extends only the sessions that have less than about a third of their TTL left.
		testenv.Eventually(r.t, "the old session to approach its expiry", func() bool {
			now, err := r.observer.LockInfo(r.t.Context(), name)
			return err == nil && (len(now.Holders) == 0 || now.Holders[0].Fence != before.Holders[0].Fence || now.Holders[0].ExpiresIn < shardTTL/5)
		})
		r.killLeader(func() {})
	}
}

// pause stops a worker until others have written to all its shards. The database must then reject
// the worker's next write to each of them.
func (r *shardRun) pause(meanwhile func()) {
	w := r.pick()
	lost := w.shards()
	ok(r.t, w.Signal(syscall.SIGSTOP))
	meanwhile()
	r.settle(machineTime())

	r.openWindow("wake the worker")
	ok(r.t, w.Signal(syscall.SIGCONT))
	r.active = append(r.active, w)
	ok(r.t, testenv.Poll("stale writes", func() error { return w.wasRejected(lost) }))
}

func (r *shardRun) killLeader(also func()) {
	leader, _ := r.waitLeader()
	leader.Kill()
	also()
	r.failOver()
}

// failOver waits for the surviving nodes to elect a leader, then restarts the old one.
func (r *shardRun) failOver() {
	r.recordRecovery()
	r.startStopped()
}

func (r *shardRun) recordRecovery() {
	_, r.windows[len(r.windows)-1].recovered = r.waitLeader()
}

// outage kills the leader and a follower, and restarts them after d.
func (r *shardRun) outage(d time.Duration) {
	leader, _ := r.waitLeader()
	follower := r.cluster.Members[(slices.Index(r.cluster.Members, leader)+1+r.rand.IntN(2))%3]
	leader.Kill()
	follower.Kill()
	over := time.After(d)
	for _, w := range r.active {
		testenv.Eventually(r.t, w.name+" to lose its shards", func() bool { return len(w.shards()) == 0 })
	}
	<-over
	r.startStopped()
	r.recordRecovery()
}

// settle waits until, at some time after since, the active workers write to all shards, and the
// cluster reports the same owners and no pending handover.
func (r *shardRun) settle(since time.Duration) {
	ok(r.t, testenv.Poll("the group to settle", func() error {
		owners := map[shardToken]string{}
		for _, w := range r.active {
			if !w.Running() {
				r.t.Fatalf("%s exited: %v", w.name, w.Cmd.ProcessState)
			}
			ids, err := w.working(since)
			if err != nil {
				return err
			}
			for _, id := range ids {
				owners[id] = w.name
			}
		}
		if len(owners) != shardCount {
			return fmt.Errorf("the workers own %d shards; want %d", len(owners), shardCount)
		}
		info, err := r.observer.ShardsInfo(r.t.Context(), shardGroup)
		if err != nil {
			return err
		}
		if len(info.Workers) != len(r.active) || len(info.Shards) != shardCount {
			return fmt.Errorf("the cluster reports %d shards and the workers %+v; want %d workers", len(info.Shards), info.Workers, len(r.active))
		}
		for _, s := range info.Shards {
			if owner := owners[shardToken{s.Shard, s.Fence}]; owner == "" || s.Owner != owner || s.Assigned != owner {
				return fmt.Errorf("the cluster reports %+v, but the worker with that token is %q", s, owner)
			}
		}
		return nil
	}))
}

// checkSafety stops the workers, checks their history, and returns the ownerships of each shard.
func (r *shardRun) checkSafety() [][]ownership {
	t := r.t
	var history []ownership
	acknowledged, rejected := map[shardToken]int{}, 0
	for _, w := range r.all {
		w.Kill()
	}
	for _, w := range r.all {
		<-w.drained
		for _, o := range w.history {
			history = append(history, *o)
		}
		for id, n := range w.committed {
			acknowledged[id] += n
		}
		for _, n := range w.rejected {
			rejected += n
		}
	}
	shards, writes := byShard(shardCount, history), r.writes()
	t.Logf("%d ownerships, %d writes committed, %d stale writes rejected", len(history), len(writes), rejected)

	r.report(checkSingleOwner(shards))
	r.report(checkNoStaleWrite(writes))
	if rejected == 0 {
		t.Error("the database rejected no stale write")
	}
	for _, w := range writes {
		acknowledged[w]--
	}
	for id, missing := range acknowledged {
		if missing > 0 {
			t.Fatalf("the database lacks %d acknowledged writes to shard %d with token %d", missing, id.shard, id.fence)
		}
	}
	return shards
}

// checkTakeovers checks the delay of each grant. Every shard must have had an owner at end.
func (r *shardRun) checkTakeovers(shards [][]ownership, end time.Duration) {
	figures, late := checkTakeover(shards, r.windows, end, takeoverLimit)
	for i, w := range r.windows {
		r.t.Logf("%-34s cluster recovered after %5.2f s; %3d grants, the last %4.2f s after the recovery",
			w.name, (w.recovered - w.began).Seconds(), figures[i].grants, figures[i].slowest.Seconds())
	}
	r.report(late)
}

func (r *shardRun) report(violations []string) {
	if len(violations) > 0 {
		r.t.Errorf("%d violations, including:", len(violations))
	}
	for _, v := range violations[:min(len(violations), 10)] {
		r.t.Error(v)
	}
}

// writes returns the committed writes of each shard in commit order.
func (r *shardRun) writes() (writes []shardToken) {
	rows, err := r.store.db.Query("SELECT shard, fence FROM shard_writes ORDER BY shard, n")
	ok(r.t, err)
	defer rows.Close()
	for rows.Next() {
		var w shardToken
		ok(r.t, rows.Scan(&w.shard, &w.fence))
		writes = append(writes, w)
	}
	ok(r.t, rows.Err())
	return writes
}
