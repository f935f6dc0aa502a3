package sim

import (
	"fmt"
	"slices"
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/shard"
)

// FirstShardSeed starts the million seeds that simulate a shard group.
const FirstShardSeed = 9_000_000

func isShardSeed(seed uint64) bool { return seed/FirstHTTPSeed == FirstShardSeed/FirstHTTPSeed }

const (
	// shardTimeScale stretches the run's duration and pace, because the workers' rules span minutes.
	shardTimeScale = 20
	// shardRestartDelay is the longest time that a supervisor needs to restart a worker.
	shardRestartDelay = 2 * time.Second
	// shardForever is the end of a fault that lasts until the run clears the fault.
	shardForever = 1000 * time.Hour
)

// shardWorld is the state of a run with a shard group. The embedded world has no nodes or clients.
type shardWorld struct {
	*world
	cluster   shardCluster
	group     shard.Group
	count     int // the count that the operator intends
	ttl       time.Duration
	failAfter time.Duration // the longest duration of a failing call
	hosts     []*shardHost
	processes []*shardProcess // live
	calls     []*shardCall    // not yet returned
	lastPID   int
	work      *shardWork // nil unless the run checks the reported states

	poison      shardPoison
	sharedUntil time.Duration // the end of a failure of all calls
	lossyUntil  time.Duration

	stage       string // for failure messages
	starts      int
	fences      map[int]uint64   // of each shard's latest call
	assignments map[string][]int // cache of referenceAssignment
}

// shardPoison is a failure that follows one shard to every worker.
type shardPoison struct {
	shard int
	err   error
	until time.Duration
}

func shardGroupName(seed uint64) shard.Group { return shard.Group(fmt.Sprint("group-", seed)) }

func newShardWorld(base *world) *shardWorld {
	w := &shardWorld{world: base, fences: map[int]uint64{}, assignments: map[string][]int{}}
	w.oracle = newOracle(nil)
	w.group = shardGroupName(w.opt.Seed)
	w.cluster = shardCluster{w: w, machine: replicated.NewReplica(), reports: true, sessions: map[uint64]*shardSession{}}
	return w
}

// runShardGroup checks one rule in isolation, then injects random faults and checks the recovery.
func runShardGroup(base *world) {
	w := newShardWorld(base)
	w.ttl = w.seconds(5, 15)
	w.failAfter = []time.Duration{time.Millisecond, 200 * time.Millisecond, 2 * time.Second}[w.act.intn(3)]
	for i := range 2 + w.act.intn(3) {
		h := &shardHost{name: fmt.Sprint("h", i)}
		h.named = w.chance(2)
		w.hosts = append(w.hosts, h)
	}
	w.setCount(2*len(w.hosts) + w.act.intn(6))

	scenario := shardScenarios[(w.opt.Seed-FirstShardSeed)%uint64(len(shardScenarios))]
	w.enter(scenario.name)
	scenario.run(w)
	w.enter("random faults")
	w.injectFaults()
	w.enter("recovery")
	w.checkRecovery()
	w.enter("shutdown")
	w.stopHosts(w.hosts)
	w.await(2*time.Minute, "no held lock", func() bool { return len(w.cluster.holders(w.group.Prefix())) == 0 })
}

func (w *shardWorld) enter(stage string) {
	w.stage = stage
	w.report.Ops["shards: "+stage]++
	w.note("stage: %s (TTL %v)", stage, w.ttl)
}

// seconds returns a whole number of seconds in [lo, hi].
func (w *shardWorld) seconds(lo, hi int) time.Duration {
	return time.Duration(lo+w.act.intn(hi-lo+1)) * time.Second
}

func (w *shardWorld) anyHost() *shardHost { return w.hosts[w.act.intn(len(w.hosts))] }

func (w *shardWorld) setCount(count int) {
	w.count = count
	for _, h := range w.hosts {
		h.count = count
	}
}

// startGroup starts the cluster and all workers, and returns at a random phase of their timers.
func (w *shardWorld) startGroup() {
	w.cluster.elect()
	w.launchHosts()
	w.awaitBalance(shardHandover)
	w.maintain(w.between(time.Second, 10*time.Second), "a stable assignment", w.balanced)
}

// launchHosts starts a worker on each stopped host.
func (w *shardWorld) launchHosts() {
	for _, h := range w.hosts {
		if !h.supervised {
			w.launch(h)
		}
	}
}

func (h *shardHost) stop() {
	h.supervised = false
	h.current.shutDown()
}

func (h *shardHost) powerOff() {
	h.supervised = false
	h.current.crash()
}

// stopHosts shuts the workers down, and waits for their exits.
func (w *shardWorld) stopHosts(hosts []*shardHost) {
	var drain time.Duration
	for _, h := range hosts {
		drain = max(drain, h.current.drain)
		h.stop()
	}
	w.await(drain+shardHandover, "the stopped workers to exit", func() bool {
		return !slices.ContainsFunc(hosts, func(h *shardHost) bool { return !h.current.dead })
	})
}

// misconfiguredHost returns an additional host with a wrong count.
func (w *shardWorld) misconfiguredHost() *shardHost {
	return &shardHost{name: "wrong", shardSettings: shardSettings{count: w.count + 1}}
}

// failCalls applies a new failure to the running calls.
func (w *shardWorld) failCalls() {
	for _, c := range w.calls {
		c.failIfFaulty()
	}
}

// hasOtherCount reports whether a wrong count has replaced the group's count.
func (w *shardWorld) hasOtherCount() bool {
	if live := w.cluster.status().Count; live != 0 && live != w.count {
		return true
	}
	record, ok := w.cluster.machine.Live().ShardRecord(shardNamespace, w.group)
	return ok && record.Count != w.count
}
