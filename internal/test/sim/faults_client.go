package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/client/lease"
)

// clientFaults are client misbehavior, client failures and faults in NATS between clients and the
// cluster.
var clientFaults = []fault{
	{"client paused past its lease", 4, func(w *world, _ *node) bool {
		c := w.holder()
		if c.down || c.paused {
			return false
		}
		c.pause(w.between(c.ttl/2, 2*c.ttl))
		return true
	}},
	{"client crash", 2, func(w *world, _ *node) bool {
		c := w.holder()
		if c.down {
			return false
		}
		c.crash()
		w.after(w.between(50*time.Millisecond, 2*c.ttl), c.start)
		return true
	}},
	{"session taken over while its owner is paused", 5, func(w *world, _ *node) bool {
		c, heir := w.holder(), w.anyClient()
		if c == heir || c.session == nil || c.paused || heir.down || heir.paused || heir.opening {
			return false
		}
		of := c.session
		c.pause(w.between(100*time.Millisecond, c.ttl))
		if heir.session != nil {
			heir.session.close()
		}
		heir.resume(of)
		return true
	}},
	{"reconnect storm", 1, func(w *world, _ *node) bool {
		for _, c := range w.clients {
			if c.down || c.paused {
				continue
			}
			if c.session != nil {
				c.session.close()
			}
			c.open()
		}
		return true
	}},
	{"lost requests", 2, func(w *world, _ *node) bool { w.anyClient().loseRequests += 1 + w.act.intn(4); return true }},
	{"late requests", 2, func(w *world, _ *node) bool { w.anyClient().lateRequests += 1 + w.act.intn(2); return true }},
	{"duplicate requests", 2, func(w *world, _ *node) bool { w.anyClient().duplicateRequests += 1 + w.act.intn(4); return true }},
	{"lost replies", 2, func(w *world, _ *node) bool { w.anyClient().loseResponses += 1 + w.act.intn(4); return true }},
	{"late replies", 4, func(w *world, _ *node) bool { w.anyClient().lateResponses += 1 + w.act.intn(3); return true }},
	{"replies delivered twice", 2, func(w *world, _ *node) bool { w.anyClient().duplicateResponses += 1 + w.act.intn(4); return true }},
	{"lost events", 2, func(w *world, _ *node) bool { w.anyClient().loseEvents += 1 + w.act.intn(6); return true }},
	{"prolonged keepalive loss", 1, func(w *world, _ *node) bool { w.holder().loseBeats += 3 + w.act.intn(12); return true }},
	{"client disconnected from NATS", 1, func(w *world, _ *node) bool {
		c := w.holder()
		c.disconnected = true
		w.after(w.between(100*time.Millisecond, 2*c.ttl), func() { c.disconnected = false })
		return true
	}},
	{"forced release", 4, func(w *world, _ *node) bool { return w.force() }},
	{"machine of a client suspended", 3, func(w *world, _ *node) bool {
		c := w.holder()
		if !c.sleeps || c.down || c.paused {
			return false
		}
		c.pause(w.between(50*time.Millisecond, 2*c.ttl))
		c.slept = w.now
		return true
	}},
	{"wall clock of a client set", 1, func(w *world, _ *node) bool {
		c := w.holder()
		if c.sleeps {
			return false
		}
		c.jump += w.between(-3*time.Second, 3*time.Second)
		return true
	}},
	{"NATS lost by one node", 3, func(w *world, n *node) bool {
		w.bus.cut[n.id] = true
		w.after(w.outage(), func() { w.bus.cut[n.id] = false })
		return true
	}},
	{"leader disconnected from NATS only", 3, func(w *world, _ *node) bool {
		l := w.leader()
		if l == nil {
			return false
		}
		w.bus.cut[l.id] = true
		w.after(w.between(2*time.Second, 8*time.Second), func() { w.bus.cut[l.id] = false })
		return true
	}},
	{"NATS lost everywhere", 1, func(w *world, _ *node) bool {
		w.bus.down = true
		w.after(w.outage(), func() { w.bus.down = false })
		return true
	}},
	{"unreliable NATS", 2, func(w *world, _ *node) bool {
		w.bus.loss, w.bus.twice, w.bus.slow = 2+w.act.intn(10), 2+w.act.intn(10), w.between(busSlow, 100*time.Millisecond)
		w.after(w.between(100*time.Millisecond, 3*time.Second), func() { w.bus.loss, w.bus.twice, w.bus.slow = 0, 0, busSlow })
		return true
	}},
	{"delayed resource write", 2, func(w *world, _ *node) bool {
		w.lateWrites += 1 + w.act.intn(3)
		return true
	}},
}

// clientConsequences arise from client activity while faults are enabled.
var clientConsequences = []string{"lost request", "late request", "duplicate request", "lost reply", "late reply", "reply delivered twice",
	"lost event", "cancel races with the grant", "NATS unavailable for longer than a TTL", "resource write in flight for a long time"}

// holder returns a random client, preferring one that holds or waits for a lock.
func (w *world) holder() *client {
	c := w.anyClient()
	for range 3 {
		if s := c.session; s != nil && len(s.holds())+len(s.tickets()) > 0 {
			break
		}
		c = w.anyClient()
	}
	return c
}

// outage returns a random duration for a NATS outage.
func (w *world) outage() time.Duration {
	if w.chance(3) {
		return w.between(50*time.Millisecond, time.Second)
	}
	d := w.between(time.Second, 12*time.Second)
	if w.opt.Pace == Long {
		d = w.between(time.Second, 90*time.Second)
	}
	for _, c := range w.clients {
		if c.ttl < d {
			w.happened("NATS unavailable for longer than a TTL")
			break
		}
	}
	return d
}

// force makes an operator force-release an observed hold, either immediately or after the holder's
// lease has certainly expired.
func (w *world) force() bool {
	lock := allLocks[w.act.intn(len(allLocks))]
	fence := w.seen.holderOf(lock)
	if fence == 0 {
		return false
	}
	if w.chance(2) {
		for _, c := range w.clients { // make the holder detect the loss without an event
			if c.session != nil && c.session.id == w.seen.fences[fence].key.session {
				c.loseEvents += 2
			}
		}
	}
	now := w.chance(3)
	what := "forced release"
	if now {
		what = "immediate forced release"
	}
	w.sendAsOperator(what, replicated.Command{Kind: replicated.KindLockForceRelease, Namespace: namespace, Name: lock,
		Body: &replicated.Force{Fence: fence, Reason: "drill", Now: now}})
	return true
}

// sendAsOperator sends an operator command, with a few retries.
func (w *world) sendAsOperator(what string, cmd replicated.Command) {
	w.sendFrom(w.anyClient(), what, cmd)
}

func (w *world) sendFrom(c *client, what string, cmd replicated.Command) {
	attempts := 0
	c.request(what, 0, func() (message, bool) {
		attempts++
		return message{cmd: cmd}, attempts < 6
	}, func(*response, lease.Instant) {})
}
