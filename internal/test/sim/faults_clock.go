package sim

import "time"

// clockFaults affect monotonic clocks. Only some seeds exceed the drift bound that the cores are
// configured with. In those seeds leases guarantee nothing, and only fencing tokens and Raft's own
// safety properties hold.
var clockFaults = []fault{
	{"clock drift changed", 2, func(w *world, n *node) bool {
		n.setRate(n.drawRate(w.act))
		return true
	}},
	{"slow timers", 1, func(w *world, n *node) bool {
		n.lag = w.between(time.Millisecond, 150*time.Millisecond)
		w.after(w.between(100*time.Millisecond, 3*time.Second), func() { n.lag = 0 })
		return true
	}},
	{"clock exceeds the drift bound", 3, func(w *world, n *node) bool {
		if !w.wildClocks {
			return false
		}
		n.setRate(0.3 + 3*w.act.float())
		w.after(w.between(50*time.Millisecond, 3*time.Second), func() { n.setRate(n.drawRate(&n.rnd)) })
		return true
	}},
	{"clock jumps forward", 3, func(w *world, n *node) bool {
		if !w.wildClocks {
			return false
		}
		n.jump(w.between(10*time.Millisecond, 5*time.Second))
		return true
	}},
	// The clock does not advance during a suspend.
	{"machine suspended", 3, func(w *world, n *node) bool {
		return w.wildClocks && n.suspend(2*time.Second, func(time.Duration) {})
	}},
}

// clock returns the node's monotonic time.
func (n *node) clock() time.Duration {
	return n.shown + time.Duration(float64(n.w.now-n.shownAt)*n.rate)
}

// drawRate returns a random clock rate within the configured drift bound.
func (n *node) drawRate(rnd *stream) float64 { return 1 + n.w.drift*(2*rnd.float()-1) }

// setRate changes the clock rate from now on.
func (n *node) setRate(rate float64) {
	n.shown, n.shownAt, n.rate = n.clock(), n.w.now, rate
	n.rearm()
}

// jump steps the clock. A backward step only cancels time during which the process was stopped.
func (n *node) jump(d time.Duration) {
	n.shown += d
	n.rearm()
}

func (n *node) rearm() {
	if n.awake() {
		n.arm()
	}
}

// sleepFaults stop a whole host. A suspended host can detect the gap because its wall clock keeps
// running. A host paused by its hypervisor cannot, because all its clocks stop. Leader leases and
// client leases are then unsafe, but all other guarantees hold.
var sleepFaults = []fault{
	{"machine of a leader suspended", 4, func(w *world, n *node) bool { return w.leaderOr(n).suspendClocks(true) }},
	{"machine of a leader paused by its hypervisor", 4, func(w *world, n *node) bool { return w.leaderOr(n).suspendClocks(false) }},
	{"machine of a client paused by its hypervisor", 3, func(w *world, _ *node) bool {
		c := w.holder()
		if c.down || c.paused {
			return false
		}
		c.pause(w.between(50*time.Millisecond, 2*c.ttl))
		c.pausedSince = w.now
		return true
	}},
}

// leaderOr usually returns the leader, and otherwise n.
func (w *world) leaderOr(n *node) *node {
	if l := w.leader(); l != nil && w.act.intn(4) > 0 {
		return l
	}
	return n
}

// blindness bounds how long a leader may trust an expired lease after an undetectable pause. No
// lease promise lasts longer.
const blindness = 5 * time.Second

// suspendClocks suspends a node. Unless seen is set, the wall clock stops too.
func (n *node) suspendClocks(seen bool) bool {
	w := n.w
	return n.suspend(4*time.Second, func(d time.Duration) {
		switch {
		case !seen:
			n.blindUntil = w.now + blindness
			n.wallOff -= d
			w.after(w.between(0, 2*time.Second), n.setWallRight)
		case n.core != nil:
			n.core.Slept()
		}
	})
}

// suspend stops a node and its monotonic clock for a random time, then calls woken with that
// duration.
func (n *node) suspend(most time.Duration, woken func(d time.Duration)) bool {
	if n.core == nil || n.frozen {
		return false
	}
	n.freeze()
	d, stopped, thaw := n.w.between(50*time.Millisecond, most), n.clock(), n.thawOf(n.life)
	life, thaws := n.life, n.thaws
	n.w.after(d, func() {
		// If the node restarted or another fault thawed it, the jump would set a running clock back.
		if n.life != life || n.thaws != thaws {
			thaw()
			return
		}
		n.jump(stopped - n.clock())
		n.suspendedFor += d
		woken(d)
		thaw()
	})
	return true
}

// blind reports whether the node may trust an expired lease.
func (n *node) blind() bool { return n.w.wildClocks || n.w.now < n.blindUntil }

// clockUnreliable reports whether the client's clocks may have missed elapsed time that no response
// has corrected yet. Only fencing tokens provide safety in that case.
func (c *client) clockUnreliable() bool { return !c.w.timely || c.misled || c.pausedSince >= 0 }

// firstStretchSeed is the first seed of each million in which members stretch their timeouts.
const firstStretchSeed = 100

// stretchFaults lengthen a member's election timeouts for a while, as a shortage of CPU does.
var stretchFaults = []fault{
	{"stretched timeouts", 4, func(w *world, n *node) bool {
		stretch := func(factor int) {
			n.core.StretchTimeouts(factor, n.clock())
			n.turn()
		}
		if n.core == nil {
			return false
		}
		factor := 2 + n.rnd.intn(4)
		n.later(0, func() { stretch(factor) })
		n.later(w.between(electionMax, 5*electionMax), func() { stretch(1) })
		return true
	}},
}
