package node

import (
	"runtime"
	"time"
)

const (
	// delayMargin is the ratio of the minimum election timeout to the scheduling delay that a node
	// aims for. A heartbeat and its response wait for a CPU several times.
	delayMargin = 4
	// delayWindow outlasts the interval between the garbage collections of a loaded node, which cause
	// most of the long delays.
	delayWindow = 20 * time.Second
	// maxStretch equals the core's limit.
	maxStretch = 5
)

// timeoutStretch derives the factor for raft.Core.StretchTimeouts from scheduling delays.
type timeoutStretch struct {
	factor int
	until  time.Duration
}

// observe records a delay, and reports whether the factor has changed.
func (s *timeoutStretch) observe(now, delay, timeout time.Duration) (changed bool) {
	needed := min(1+int(delayMargin*delay/timeout), maxStretch)
	if needed < s.factor && now < s.until {
		return false
	}
	changed = needed != max(s.factor, 1)
	s.factor = needed
	s.until = now + delayWindow
	return changed
}

// watchSchedulingDelay stretches the election timeouts while this process is short of CPU (rule
// 22). It measures the time from a deadline of the loop's timer until a goroutine has passed
// through the run queue, as the goroutines that read peer messages must.
func (n *Node) watchSchedulingDelay() {
	var stretch timeoutStretch
	for {
		select {
		case <-n.halted:
			return
		case due := <-n.loop.fired:
			runtime.Gosched()
			now := n.clock.now()
			before := stretch.factor
			if !stretch.observe(now, now-due, n.cfg.ElectionTimeoutMin) {
				continue
			}
			factor := stretch.factor
			if before <= 1 {
				n.cfg.Logger.Info("node is short of CPU; using longer election timeouts",
					"delay", (now - due).Round(time.Millisecond))
			} else if factor == 1 {
				n.cfg.Logger.Info("node has enough CPU again; using the configured election timeouts")
			}
			n.in.call(func(now time.Duration) { n.loop.core.StretchTimeouts(factor, now) })
		}
	}
}
