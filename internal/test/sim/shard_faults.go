package sim

import (
	"time"

	"github.com/coordd/coordd/internal/protocol/shard"
)

// shardFault affects a host, or the whole group, for at most d.
type shardFault struct {
	name   string
	inject func(w *shardWorld, h *shardHost, d time.Duration)
}

var shardFaults = []shardFault{
	{"worker crash", func(_ *shardWorld, h *shardHost, _ time.Duration) { h.current.crash() }},
	{"worker crash loop", (*shardWorld).crashRepeatedly},
	{"worker host down", (*shardWorld).powerCycle},
	{"all worker hosts down", func(w *shardWorld, _ *shardHost, d time.Duration) {
		for _, h := range w.hosts {
			w.powerCycle(h, w.between(d/2, d))
		}
	}},
	{"worker pause", func(_ *shardWorld, h *shardHost, d time.Duration) { h.current.pause(d) }},
	{"worker partition", func(w *shardWorld, h *shardHost, d time.Duration) { h.cutUntil = w.now + d }},
	{"partition during a drain", func(w *shardWorld, h *shardHost, d time.Duration) {
		end := w.now + d
		h.current.shutDown()
		w.after(w.between(0, min(d, h.current.drain+10*time.Millisecond)), func() { h.cutUntil = end })
	}},
	{"lossy worker network", func(w *shardWorld, _ *shardHost, d time.Duration) { w.lossyUntil = w.now + d }},
	{"cluster outage", func(w *shardWorld, _ *shardHost, d time.Duration) { w.cluster.interrupt(d) }},
	{"leader change", func(w *shardWorld, _ *shardHost, _ time.Duration) { w.cluster.interrupt(electionMax) }},
	{"server upgrade", func(w *shardWorld, _ *shardHost, _ time.Duration) {
		w.cluster.interrupt(electionMax)
		w.cluster.reports = true
	}},
	{"failing shard", func(w *shardWorld, _ *shardHost, _ time.Duration) {
		w.poison = shardPoison{w.act.intn(w.count), errShardFailed, shardForever}
	}},
	{"panicking shard", func(w *shardWorld, _ *shardHost, d time.Duration) {
		w.poison = shardPoison{w.act.intn(w.count), errShardPanicked, w.now + d/4}
	}},
	{"broken host", func(w *shardWorld, h *shardHost, d time.Duration) { h.brokenUntil = w.now + d }},
	{"shared failure", func(w *shardWorld, _ *shardHost, d time.Duration) { w.sharedUntil = w.now + d }},
	{"hanging function", (*shardWorld).hangCall},
	{"force-release in a group", (*shardWorld).forceAnyLock},
	{"wrong count", (*shardWorld).runWrongCount},
	{"wrong count while the group is unreachable", func(w *shardWorld, like *shardHost, d time.Duration) {
		for _, h := range w.hosts {
			h.cutUntil = w.now + w.between(d/2, d)
		}
		w.runWrongCount(like, d)
	}},
	{"duplicate worker", func(w *shardWorld, h *shardHost, d time.Duration) { w.after(d, w.spawn(h).crash) }},
	{"worker restart", func(w *shardWorld, h *shardHost, _ time.Duration) { w.redeploy(h) }},
	{"new worker settings", (*shardWorld).reconfigure},
	{"other worker release", func(w *shardWorld, h *shardHost, _ time.Duration) {
		h.released = !h.released
		w.redeploy(h)
	}},
}

// injectFaults injects a random subset of the faults, and returns at the end of the last one.
func (w *shardWorld) injectFaults() {
	w.launchHosts()
	faults := []shardFault{shardFaults[w.act.intn(len(shardFaults))]}
	for _, f := range shardFaults {
		if w.chance(2) {
			faults = append(faults, f)
		}
	}
	end := w.now + min(shardTimeScale*w.opt.For, time.Hour)
	var next func()
	next = func() {
		if w.now >= end || !w.decide(faultChain, shardTimeScale*w.opt.Pace.Disturb, next) {
			return
		}
		f := faults[w.act.intn(len(faults))]
		h := w.anyHost()
		// Many faults end together, so that the recovery starts from their combined damage.
		d := min(w.between(time.Second, []time.Duration{w.ttl, 3 * w.ttl, 90 * time.Second}[w.act.intn(3)]), end-w.now)
		w.note("fault: %s, host %s, %v", f.name, h.name, d)
		w.report.Faults[f.name]++
		w.minute.all++
		f.inject(w, h, d)
		w.failCalls()
	}
	next()
	w.runUntil(end + electionMax)
}

func (w *shardWorld) crashRepeatedly(h *shardHost, d time.Duration) {
	for at := time.Duration(0); at < min(d, 3*w.ttl); at += w.between(time.Second, 6*time.Second) {
		w.after(at, func() { h.current.crash() })
	}
}

func (w *shardWorld) powerCycle(h *shardHost, d time.Duration) {
	h.powerOff()
	w.after(d, func() {
		if !h.supervised {
			w.launch(h)
		}
	})
}

// hangCall blocks a call for d. A call that its worker must abandon never returns.
func (w *shardWorld) hangCall(_ *shardHost, d time.Duration) {
	if len(w.calls) == 0 {
		return
	}
	c := w.calls[w.act.intn(len(w.calls))]
	c.hung = true
	if w.chance(2) && !w.cluster.down {
		w.cluster.forceRelease(c.lock.name, c.lock.fence)
	}
	w.after(d, func() {
		c.hung = c.lock.forced && !c.p.released
		c.returnAfter(0, errShardFailed)
	})
}

// forceAnyLock spares the member locks, without which a draining worker cannot exclude other counts.
func (w *shardWorld) forceAnyLock(*shardHost, time.Duration) {
	kind := []shard.Kind{shard.Shard, shard.Slot, shard.Signal}[w.act.intn(3)]
	holders := w.cluster.holders(w.group.Name(kind, ""))
	if len(holders) > 0 && !w.cluster.down {
		h := holders[w.act.intn(len(holders))]
		w.cluster.forceRelease(w.group.Numbered(kind, h.Number), h.Fence)
	}
}

func (w *shardWorld) runWrongCount(like *shardHost, d time.Duration) {
	h := w.misconfiguredHost()
	h.released = like.released
	w.launch(h)
	if w.chance(2) {
		w.after(d, h.stop)
	} else {
		w.after(d, h.powerOff)
	}
}

// redeploy replaces a worker, either after its exit or during its drain.
func (w *shardWorld) redeploy(h *shardHost) {
	h.current.shutDown()
	if w.chance(2) {
		w.launch(h)
	}
}

// reconfigure never shortens the drain or the linger, because the recovery bound uses the last values.
func (w *shardWorld) reconfigure(h *shardHost, _ time.Duration) {
	h.limit = w.act.intn(w.count + 1)
	if w.chance(2) {
		h.drain = max(h.drain, w.seconds(1, 25))
	}
	if h.named && w.chance(2) {
		h.linger = max(h.linger, w.seconds(3, 30))
	}
	w.redeploy(h)
}
