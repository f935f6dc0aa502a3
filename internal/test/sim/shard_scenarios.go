package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// shardScenarios holds the oracles of the workers' rules. Random faults would excuse almost any
// delay or move, so each scenario injects one kind of fault and checks the documented outcome.
var shardScenarios = []struct {
	name string
	run  func(*shardWorld)
}{
	{"mixed releases", (*shardWorld).checkMixedReleases},
	{"wrong count after an outage", (*shardWorld).checkCountSurvivesOutage},
	{"count change", (*shardWorld).checkCountChange},
	{"one bad shard", (*shardWorld).checkBadShard},
	{"one broken worker", (*shardWorld).checkBrokenWorker},
	{"broken worker without spare capacity", (*shardWorld).checkBrokenWorkerIsNeeded},
	{"all workers broken", (*shardWorld).checkSharedFailure},
	{"crash loop", (*shardWorld).checkCrashLoop},
	{"force-release", (*shardWorld).checkForceRelease},
	{"duplicate name", (*shardWorld).checkDuplicateName},
	{"group sizes", (*shardWorld).checkGroupSizes},
	{"unequal caps", (*shardWorld).checkCaps},
	{"long drain", (*shardWorld).checkDrain},
	{"lingering restart", (*shardWorld).checkLinger},
	{"three lasting faults", (*shardWorld).checkLastingFaults},
}

// shardDetection bounds the time from the failure of a worker's calls to the move of its shards.
const shardDetection = 20 * time.Second

func (w *shardWorld) hasSlot(h *shardHost) func() bool {
	return func() bool { return w.cluster.slotsOf(h) > 0 }
}

func (w *shardWorld) hasNoSlot(h *shardHost) func() bool {
	return func() bool { return w.cluster.slotsOf(h) == 0 }
}

func (w *shardWorld) inState(state shard.Health) func() bool {
	return func() bool { return w.cluster.status().Health == state }
}

// checkMixedReleases deploys from 0.3.0 to capped workers, and rolls one worker back.
func (w *shardWorld) checkMixedReleases() {
	w.cluster.reports = w.chance(2)
	for _, h := range w.hosts {
		h.released = true
		h.limit = w.act.intn(w.count)
	}
	w.startGroup()
	for _, h := range append(slices.Clone(w.hosts), w.anyHost()) {
		h.released = !h.released
		w.redeploy(h)
		w.runUntil(w.now + shardRestartDelay)
		w.awaitBalance(shardHandover)
	}
}

func (w *shardWorld) checkCountSurvivesOutage() {
	w.startGroup()
	outage := 3 * w.ttl
	w.cluster.interrupt(outage)
	for _, h := range w.hosts {
		h.cutUntil = shardForever
	}
	wrong := w.misconfiguredHost()
	w.launch(wrong)
	hasRun := func() bool { return wrong.current.hasRun }
	w.maintain(outage+w.seconds(20, 115), "the wrong count to wait", func() bool { return !hasRun() })
	takeover := w.chance(2)
	if takeover {
		w.await(shardCountWait+w.ttl, "the other count to replace the absent workers", hasRun)
	}
	for _, h := range w.hosts {
		h.cutUntil = 0
	}
	if takeover {
		w.maintain(2*w.ttl, "the rejoining workers to wait", func() bool { return w.working() == 0 })
		wrong.stop()
	}
	w.awaitBalance(3 * shardHandover)
	wrong.stop()
}

func (w *shardWorld) checkCountChange() {
	w.startGroup()
	w.stopHosts(w.hosts)
	w.await(0, "the state stopped", w.inState(shard.Stopped))
	w.setCount(w.count + 1)
	w.launchHosts()
	w.awaitBalance(shardHandover)

	for _, h := range w.hosts {
		h.powerOff()
	}
	w.await(w.ttl+time.Second, "the state down", w.inState(shard.Down))
	w.setCount(w.count - 2)
	w.launchHosts()
	w.maintain(shardCountWait, "a new count to wait after a crash", func() bool { return w.working() == 0 })
	w.awaitBalance(3 * shardHandover)
}

func (w *shardWorld) checkBadShard() {
	w.startGroup()
	w.poison = shardPoison{w.act.intn(w.count), errShardPanicked, shardForever}
	w.failCalls()
	others := slices.DeleteFunc(slices.Clone(w.calls), func(c *shardCall) bool { return !c.working() })
	starts := w.starts
	reported := func() bool { return w.cluster.status().Failing == 1 }
	w.await(3*w.failAfter+6*time.Second, "a report of one failing shard", reported)
	w.require(w.starts >= starts+2, "three failed calls before the report")
	w.await(0, "the state degraded", w.inState(shard.Degraded))
	w.maintain(w.seconds(20, 60), "the calls of the other shards to continue", func() bool {
		return !slices.ContainsFunc(others, func(c *shardCall) bool { return !c.working() })
	})
	w.poison.until = 0
	w.maintain(time.Minute, "the shard to count as failing for a minute", reported)
	w.await(shardRecovery, "the state ok", w.inState(shard.OK))
	w.awaitBalance(0)
}

func (w *shardWorld) checkBrokenWorker() {
	w.startGroup()
	h := w.hosts[0]
	h.brokenUntil = shardForever
	w.failCalls()
	awaitMove := func() {
		w.await(shardDetection, "the broken worker to vacate its slot", w.hasNoSlot(h))
		w.await(shardHandover, "the other workers to run all shards", w.allRun)
	}
	for round := range 2 + w.act.intn(5) {
		awaitMove()
		absence := min(30*time.Second<<round, shardLongestAbsence)
		w.maintain(absence-shardHandover, "the broken worker to stay out", w.allRun)
		w.await(2*shardHandover, "the broken worker to retry", w.hasSlot(h))
	}
	awaitMove()
	if w.chance(2) {
		w.stopHosts(w.hosts[1:])
		w.await(shardHandover, "the last worker to return", w.hasSlot(h))
	}
	h.brokenUntil = 0
}

func (w *shardWorld) checkBrokenWorkerIsNeeded() {
	for _, h := range w.hosts[1:] {
		h.limit = (w.count - 1) / (len(w.hosts) - 1)
	}
	w.startGroup()
	w.hosts[0].brokenUntil = w.now + time.Minute
	w.checkSlotsOutlastFailure(time.Minute)
}

func (w *shardWorld) checkSharedFailure() {
	w.startGroup()
	d := w.seconds(5, 120)
	w.sharedUntil = w.now + d
	w.checkSlotsOutlastFailure(d)
}

// checkSlotsOutlastFailure continues until the workers have cleared the failures that end after d.
func (w *shardWorld) checkSlotsOutlastFailure(d time.Duration) {
	began := w.now
	w.failCalls()
	w.maintain(d+shardRecovery, "every worker to keep its slot", func() bool { return w.cluster.slotsChanged < began })
	w.maintain(70*time.Second, "no move after the failure", w.balanced)
}

func (w *shardWorld) checkCrashLoop() {
	h := w.hosts[0]
	if h.named && w.chance(2) {
		h.linger = w.seconds(5, 30)
	}
	w.startGroup()
	// The slots of the first two crashes must expire.
	contained := w.now + 2*w.ttl + h.linger + shardRecovery
	for end := contained + w.seconds(10, 60); w.now < end; {
		h.current.crash()
		w.maintain(w.between(shardRestartDelay, 8*time.Second), "the other workers to run all shards", func() bool {
			w.require(w.cluster.slotsOf(h) <= 1, "at most one slot for the crashing host")
			return w.now < contained || w.allRun()
		})
	}
	w.maintain(20*time.Second, "the surviving process to wait", w.hasNoSlot(h))
	if w.chance(2) {
		w.awaitBalance(5 * time.Minute)
		return
	}
	w.stopHosts(w.hosts[1:])
	w.await(shardHandover, "the last worker to run all shards", w.allRun)
}

func (w *shardWorld) checkForceRelease() {
	w.cluster.reports = w.chance(2)
	w.startGroup()
	c := w.calls[w.act.intn(len(w.calls))]
	c.hung = true
	starts := w.starts
	w.cluster.forceRelease(c.lock.name, c.lock.fence)
	w.await(max(shardAbandonAfter, w.ttl)+shardHandover, "the force-released shard to run again", w.balanced)
	w.require(w.starts == starts+1, "no other shard to restart")
}

func (w *shardWorld) checkDuplicateName() {
	w.cluster.reports = w.chance(2)
	h := w.hosts[0]
	h.named = true
	h.released = w.chance(3)
	h.drain = 3 * w.ttl
	w.startGroup()
	h.released = false
	duplicate := w.spawn(h)
	w.await(w.ttl*4/3+shardHandover, "the duplicate to exit", func() bool { return duplicate.dead })
	w.awaitBalance(0)

	h.current.shutDown()
	replacement := w.launch(h)
	w.maintain(h.drain, "the replacement to wait for the drain", func() bool { return !replacement.dead })
	w.awaitBalance(shardHandover)
}

// checkGroupSizes covers groups with idle workers, and both sides of the limit for small groups.
func (w *shardWorld) checkGroupSizes() {
	w.cluster.reports = w.chance(2)
	w.setCount(64 + w.act.intn(2))
	w.startGroup()
	w.stopHosts(w.hosts)
	w.setCount(1 + w.act.intn(4))
	w.launchHosts()
	w.awaitBalance(shardHandover)
}

func (w *shardWorld) checkCaps() {
	drain := w.seconds(0, 8)
	for _, h := range w.hosts {
		h.limit = 1 + w.act.intn(w.count/2+1)
		h.drain = drain
	}
	w.startGroup()
	w.require(w.cluster.status().Unowned == w.count-w.working(), "the excess shards to count as unowned")
	w.anyHost().stop()
	w.awaitBalance(drain + shardHandover)
	w.launchHosts()
	w.awaitBalance(drain + shardHandover)
}

func (w *shardWorld) checkDrain() {
	h := w.hosts[0]
	h.drain = 4 * w.ttl
	w.startGroup()
	starts := w.starts
	h.stop()
	w.maintain(2*w.ttl, "the draining worker to keep its shards", func() bool {
		w.require(w.cluster.status().Stuck == 0, "no stuck shard within the drain time")
		return w.starts == starts
	})
	if w.chance(2) {
		w.awaitBalance(2*w.ttl + shardHandover)
		return
	}
	h.cutUntil = shardForever
	w.awaitBalance(w.ttl + shardHandover)
	h.cutUntil = 0
}

func (w *shardWorld) checkLinger() {
	w.cluster.reports = w.chance(2)
	linger := w.seconds(5, 30)
	for _, h := range w.hosts {
		h.named = true
		h.linger = linger
	}
	w.startGroup()
	if w.chance(2) {
		// The record counts each lost session as a crash, which must not delay a planned restart.
		for range 2 {
			w.cluster.interrupt(2 * w.ttl)
			w.runUntil(w.now + 2*w.ttl)
			w.awaitBalance(shardRecovery)
		}
		w.runUntil(w.now + w.between(linger, 2*linger))
	}
	// In the second round, some workers stop before they hold their predecessor's slot.
	for range 2 {
		starts := w.starts
		for _, h := range w.hosts {
			h.current.shutDown()
			w.await(shardRestartDelay+shardHandover, "the replacement to run its shards", w.allRun)
		}
		w.runUntil(w.now + w.between(0, linger))
		w.require(w.starts == starts+w.count, "a rolling restart to start each shard once")
	}
	starts := w.starts
	w.maintain(linger, "no move when the old slots expire", func() bool { return w.starts == starts })
	w.awaitBalance(0)
	w.anyHost().stop()
	w.maintain(linger, "no move while the slot lingers", func() bool { return w.starts == starts })
	w.awaitBalance(shardHandover)
}

// checkLastingFaults combines a panicking shard, a broken host and a host in a crash loop. Once the
// faults are contained, only the retries of the broken host may interrupt a healthy shard.
func (w *shardWorld) checkLastingFaults() {
	broken := &shardHost{name: "broken"}
	crashing := &shardHost{name: "crashing"}
	w.hosts = append(w.hosts, broken, crashing)
	w.setCount(3 * len(w.hosts))
	w.startGroup()
	end := w.now + 5*time.Minute
	w.poison = shardPoison{w.act.intn(w.count), errShardPanicked, end}
	broken.brokenUntil = end
	w.failCalls()
	for at := w.now; at < end; at += w.between(shardRestartDelay, 8*time.Second) {
		w.after(at-w.now, func() { crashing.current.crash() })
	}
	w.runUntil(w.now + 2*w.ttl + shardRecovery)
	for w.now < end-2*shardDetection {
		w.await(shardDetection, "every healthy shard to run", w.allRun)
		w.runUntil(w.now + time.Second)
		w.require(w.allRun() || w.cluster.slotsOf(broken) > 0 || w.now < w.cluster.slotsChanged+shardHandover,
			"every healthy shard to run while the broken worker is out")
	}
	w.runUntil(end)
}
