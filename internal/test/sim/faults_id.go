package sim

import (
	"time"

	replicated "github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/pkg/raft"
)

// idFaults affect ID clients and their clocks.
var idFaults = []fault{
	{"worker paused beyond its window", 4, func(w *world, _ *node) bool {
		k := w.someWorker()
		if k == nil {
			return false
		}
		k.stamp(2)
		k.c.later(0, func() { k.stamp(4) }) // its first action after resuming
		k.c.pause(w.between(k.window/2, 3*k.window))
		return true
	}},
	{"worker dies with an active lease", 2, func(w *world, _ *node) bool {
		k := w.someWorker()
		if k == nil {
			return false
		}
		c := k.c
		c.crash()
		w.after(w.between(50*time.Millisecond, c.ttl), c.start)
		return true
	}},
	{"snowflake clock jumps", 2, func(w *world, _ *node) bool {
		c := w.anyClient()
		c.stampJump += w.between(0, 2*time.Hour) - time.Hour
		return true
	}},
	{"snowflake clock steps back and forth", 2, func(w *world, _ *node) bool {
		c := w.anyClient()
		if k := w.someWorker(); k != nil {
			c = k.c
		}
		at, act := time.Duration(0), *w.act
		for range 4 + w.act.intn(8) {
			w.after(at, func() {
				c.stampJump = act.between(0, 4*time.Second) - 2*time.Second
				if c.worker != nil && !c.paused {
					c.worker.stamp(3)
				}
			})
			at += w.between(time.Millisecond, 200*time.Millisecond)
		}
		return true
	}},
	{"snowflakes of one millisecond exhausted", 1, func(w *world, _ *node) bool {
		k := w.someWorker()
		if k == nil {
			return false
		}
		k.stamp(k.pool.steps + w.act.intn(200))
		return true
	}},
	{"burst of worker lease requests", 2, func(w *world, _ *node) bool {
		if w.rolling {
			return false
		}
		for _, c := range w.ready(10) {
			if c.worker != nil && w.chance(2) {
				c.worker.release()
			}
			w.after(w.between(0, 20*time.Millisecond), c.lease)
		}
		return true
	}},
	{"client dies with cached numbers", 2, func(w *world, _ *node) bool {
		for i, first := 0, w.act.intn(len(w.clients)); i < len(w.clients); i++ {
			if c := w.clients[(first+i)%len(w.clients)]; len(c.ranges) > 0 && !c.down {
				c.crash()
				w.after(w.between(50*time.Millisecond, 2*c.ttl), c.start)
				return true
			}
		}
		return false
	}},
	{"burst of allocations while the leader dies", 2, func(w *world, _ *node) bool {
		cs, l := w.ready(10), w.leader()
		if len(cs) < 3 || l == nil {
			return false
		}
		name := sequences[w.act.intn(len(sequences))].name
		for i, c := range cs {
			switch {
			case w.rolling || i%3 == 0:
				c.allocate(name, 5, 1, replicated.ForNumbers)
			case i%3 == 1:
				c.allocate(replicated.V7Name, 5, 1, replicated.ForUUID7s)
			default:
				c.requestTimestamps(3)
			}
		}
		w.after(w.between(0, 20*time.Millisecond), func() {
			if l.core != nil && w.faulty {
				l.stop()
				w.after(w.between(50*time.Millisecond, time.Second), l.start)
			}
		})
		return true
	}},
	{"timestamps requested from a partitioned leader", 3, func(w *world, _ *node) bool {
		l := w.leader()
		if l == nil || w.rolling {
			return false
		}
		// Partition the leader from its peers, so that only clients reach it while another leader
		// is elected.
		w.cutRoutes(func(a, b raft.MemberID) bool { return a == l.id || b == l.id }, w.between(time.Second, 4*time.Second))
		if w.chance(2) {
			w.bus.cut[l.id] = true
			w.after(w.between(500*time.Millisecond, 2*time.Second), func() { w.bus.cut[l.id] = false })
		}
		at := time.Duration(0)
		for range 40 {
			c, n := w.anyClient(), int64(1+w.act.intn(4))
			w.after(at, func() {
				if !c.down && !c.paused && w.faulty {
					c.requestTimestamps(n)
				}
			})
			at += w.between(10*time.Millisecond, 150*time.Millisecond)
		}
		return true
	}},
	{"clients die during contention for a gapless sequence", 3, func(w *world, _ *node) bool {
		cs := w.ready(8)
		if len(cs) < 3 || w.rolling {
			return false
		}
		name := denseNames[w.act.intn(len(denseNames))]
		for i, c := range cs {
			c.session.reserve(name)
			if i%3 == 0 {
				w.after(w.between(time.Millisecond, 100*time.Millisecond), func() { w.die(c) })
			}
		}
		return true
	}},
	{"restore while the old cluster runs", 2, func(w *world, _ *node) bool { return w.restore() }},
}

// someWorker returns a random running worker, or nil.
func (w *world) someWorker() *idWorker {
	for i, first := 0, w.act.intn(len(w.clients)); i < len(w.clients); i++ {
		if c := w.clients[(first+i)%len(w.clients)]; c.worker != nil && !c.down && !c.paused {
			return c.worker
		}
	}
	return nil
}

// acceptClock makes an operator confirm the leader's clock with a reading of the operator's own
// clock, which is sometimes equally wrong.
func (w *world) acceptClock() {
	clock := wallBegin + int64(w.now)
	if l := w.leader(); l != nil && w.chance(4) {
		clock = l.wall()
	}
	w.sendAsOperator("accept a clock", replicated.Command{Kind: replicated.KindWorkerAcceptClock, Body: &replicated.AcceptClock{Clock: clock}})
}
