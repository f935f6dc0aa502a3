package sim

import "time"

// clockFaults are what happens to clocks. Those beyond the drift that the cores are configured for come in some seeds
// only; there a lease promises nothing any more, and fences and Raft's own safety are what is left.
var clockFaults = []fault{
	{"another drift", 2, func(w *world, n *node) bool {
		n.setRate(n.drawRate(w.act))
		return true
	}},
	{"slow timers", 1, func(w *world, n *node) bool {
		n.lag = w.between(time.Millisecond, 150*time.Millisecond)
		w.after(w.between(100*time.Millisecond, 3*time.Second), func() { n.lag = 0 })
		return true
	}},
	{"clock runs wild", 3, func(w *world, n *node) bool {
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
	{"machine suspended", 3, func(w *world, n *node) bool { // its clock does not count that time
		return w.wildClocks && n.suspend(2*time.Second, func(time.Duration) {})
	}},
}

// clock is the node's monotonic clock.
func (n *node) clock() time.Duration {
	return n.shown + time.Duration(float64(n.w.now-n.shownAt)*n.rate)
}

// drawRate draws a speed within the drift that the cores are configured for.
func (n *node) drawRate(rnd *stream) float64 { return 1 + n.w.drift*(2*rnd.float()-1) }

// setRate gives the clock another speed from now on.
func (n *node) setRate(rate float64) {
	n.shown, n.shownAt, n.rate = n.clock(), n.w.now, rate
	n.rearm()
}

// jump moves the clock; backwards only over time in which the process stood still.
func (n *node) jump(d time.Duration) {
	n.shown += d
	n.rearm()
}

func (n *node) rearm() {
	if n.awake() {
		n.arm()
	}
}

// sleepFaults are machines that stand still. One that is suspended sees it by its wall clock, which goes on. One that its hypervisor
// pauses sees nothing: all of its clocks stand still. What a leader's lease or a client's belief is worth then ends there; everything
// else holds.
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

// leaderOr is the leader, mostly.
func (w *world) leaderOr(n *node) *node {
	if l := w.leader(); l != nil && w.act.intn(4) > 0 {
		return l
	}
	return n
}

// blindness is for how long after a pause that it can't see a leader may trust a lease that is over: no promise is longer.
const blindness = 5 * time.Second

// suspendClocks suspends a node, and stops the wall clock too unless the machine sees it.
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

// suspend stops a node and its monotonic clock for a while, after which woken is told how long it was.
func (n *node) suspend(most time.Duration, woken func(d time.Duration)) bool {
	if n.core == nil || n.frozen {
		return false
	}
	n.freeze()
	d, stopped, thaw := n.w.between(50*time.Millisecond, most), n.clock(), n.thawOf(n.life)
	life := n.life
	n.w.after(d, func() {
		if n.life != life { // the node restarted meanwhile, so the jump sets a running clock back
			n.blindUntil = max(n.blindUntil, n.w.now+d+blindness)
		}
		n.jump(stopped - n.clock())
		woken(d)
		thaw()
	})
	return true
}

// blind says whether a node may trust a lease that is over.
func (n *node) blind() bool { return n.w.wildClocks || n.w.now < n.blindUntil }

// clockUnreliable says whether only fences protect from what a client believes: its clocks do not tell how much time passed, and no answer
// has told it yet.
func (c *client) clockUnreliable() bool { return !c.w.timely || c.misled || c.pausedSince >= 0 }
