package sim

import "time"

// The wall clocks of nodes. Entries carry the leader's, and nothing about Raft, sessions or locks follows from it.
const (
	// wallBegin is what a wall clock that is right shows when a run begins, in Unix nanoseconds: 2026-01-01.
	wallBegin int64 = 1767225600e9
	// layoutsEnd is the first instant, in Unix nanoseconds, that 41 bits of milliseconds from 2025-01-01 on do not reach.
	layoutsEnd int64 = (1735689600000 + 1<<41) * 1e6
	// skew is how far a wall clock that is kept right is off at most.
	skew = 500 * time.Millisecond
)

// wallFaults are what happens to wall clocks: somebody sets one wrong, or its battery is empty. Mostly it is that of the
// leader, and mostly it is set right again after a while.
var wallFaults = []fault{
	{"wall clock jumps", 1, func(w *world, n *node) bool {
		d := w.between(0, 48*time.Hour) - 24*time.Hour
		return w.skewWallClock(n, func(n *node) { n.wallOff += d })
	}},
	{"wall clock an hour behind", 1, func(w *world, n *node) bool {
		return w.skewWallClock(n, func(n *node) { n.wallOff = -time.Hour })
	}},
	{"wall clock two hours ahead", 1, func(w *world, n *node) bool {
		return w.skewWallClock(n, func(n *node) { n.wallOff = 2 * time.Hour })
	}},
	{"wall clock steps back and forth", 1, func(w *world, n *node) bool {
		at, act := time.Duration(0), *w.act
		for range 3 + w.act.intn(6) {
			w.after(at, func() {
				if w.faulty {
					n.wallOff = act.between(0, 3*time.Hour/2) - 45*time.Minute
				}
			})
			at += w.between(time.Millisecond, 400*time.Millisecond)
		}
		w.after(at, n.setWallRight)
		return true
	}},
	{"wall clock at zero", 1, func(w *world, n *node) bool {
		return w.skewWallClock(n, func(n *node) { n.wallUnset = true })
	}},
	{"wall clock beyond the layouts' end", 1, func(w *world, n *node) bool {
		beyond := time.Duration(layoutsEnd - wallBegin)
		return w.skewWallClock(n, func(n *node) { n.wallOff = beyond })
	}},
}

// skewWallClock sets a wall clock wrong.
func (w *world) skewWallClock(n *node, set func(n *node)) bool {
	if l := w.leader(); l != nil && w.chance(2) {
		n = l
	}
	set(n)
	if !w.chance(4) {
		most := 4 * time.Second
		if w.opt.Pace == Long {
			most = 5 * time.Minute
		}
		w.after(w.between(100*time.Millisecond, most), n.setWallRight)
	}
	return true
}

// setWallRight sets the wall clock as well as one is kept.
func (n *node) setWallRight() {
	n.wallOff, n.wallUnset = n.rnd.between(0, 2*skew)-skew, false
}

// wall is the node's wall clock, in Unix nanoseconds; 0: it has none.
func (n *node) wall() int64 {
	if n.wallUnset {
		return 0
	}
	return wallBegin + int64(n.w.now+n.wallOff)
}
