package sim

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/coordd/coordd/internal/protocol/shard/worker"
)

// The oracles use the documented durations, never the product's constants.
const (
	shardCountWait      = 2 * time.Minute
	shardAbandonAfter   = 5 * time.Second
	shardLongestAbsence = 10 * time.Minute
	// shardHandover bounds a handover without a drain while no message is lost.
	shardHandover = 2 * time.Second
	// shardRecovery is the constant part of the bound in docs/reference/shards.md.
	shardRecovery = 20 * time.Second

	shardCheckInterval = 250 * time.Millisecond
)

// checkStart checks the invariants that a new call could violate.
func (w *shardWorld) checkStart(c *shardCall) {
	p := c.p
	load := 1
	for _, other := range w.calls {
		switch {
		case !other.owns():
		case other.shard == c.shard:
			w.fail("%v started shard %d while %v owns that shard, want one owner", p, c.shard, other.p)
		case other.p.count != p.count:
			w.fail("%v started a shard of %d while %v owns a shard of %d, want one count",
				p, p.count, other.p, other.p.count)
		case other.p == p:
			load++
		}
	}
	capped := p.limit > 0 && !p.released && !p.sawReleased
	if capped && load > p.limit {
		w.fail("%v runs %d shards, want at most its cap of %d", p, load, p.limit)
	}
	if last := w.fences[c.shard]; c.lock.fence <= last {
		w.fail("%v started shard %d with fencing token %d, want more than %d", p, c.shard, c.lock.fence, last)
	}
	w.fences[c.shard] = c.lock.fence
	w.starts++
	w.report.ClientOps++
	p.hasRun = true
}

// checkRelease allows the release of a running call's lock only after a force-release.
func (w *shardWorld) checkRelease(l *shardLock) {
	c := l.call
	if c == nil || c.returned {
		return
	}
	if !l.forced || w.now < l.lostAt+shardAbandonAfter {
		w.fail("%v released shard %d during its call, want that only %v after a force-release",
			c.p, c.shard, shardAbandonAfter)
	}
	w.report.Ops["shards: call abandoned"]++
}

// checkExit checks that a current worker has a documented reason to exit.
func (w *shardWorld) checkExit(p *shardProcess, err error) {
	for _, c := range w.calls {
		if c.p == p && !c.lock.forced {
			w.fail("%v exited during the call for shard %d, want the drain to finish first", p, c.shard)
		}
	}
	var code worker.Code
	var rejection *worker.Rejection
	if errors.As(err, &rejection) {
		code = rejection.Code
	}
	switch {
	case p.stopping:
	case code == worker.Mismatch && !p.hasRun:
		w.report.Ops["shards: count rejected"]++
	case code == worker.Locked && p.hadNamesake:
		w.report.Ops["shards: duplicate rejected"]++
	default:
		w.fail("%v exited with %q, want the worker to keep running", p, err)
	}
}

// checkLogged checks that the worker's actions log the error of a call.
func (w *shardWorld) checkLogged(p *shardProcess, err error, actions []worker.Action) {
	logged := slices.ContainsFunc(actions, func(a worker.Action) bool {
		warning, _ := a.(worker.Warn)
		return slices.Contains(warning.Args, any(err))
	})
	if !logged {
		w.fail("%v dropped the error %q of a call, want a warning", p, err)
	}
}

// working counts the shards that make progress with the group's count.
func (w *shardWorld) working() (n int) {
	for _, c := range w.calls {
		if c.p.count == w.count && c.working() {
			n++
		}
	}
	return n
}

// allRun reports whether every healthy shard runs, as far as the caps of the hosts allow.
func (w *shardWorld) allRun() bool {
	capacity := 0
	for _, h := range w.hosts {
		if h.supervised && h.released {
			capacity += w.count
		} else if h.supervised {
			capacity += cmp.Or(h.limit, w.count)
		}
	}
	want := min(w.count, capacity)
	if w.now < w.poison.until {
		want--
	}
	return w.working() >= want
}

// balanced reports whether each host has one slot, and runs exactly the shards of that slot.
func (w *shardWorld) balanced() bool {
	for _, h := range w.hosts {
		slots := w.cluster.slotsOf(h)
		if slots > 1 || h.supervised != (slots == 1) {
			return false
		}
	}
	owners := make([]*shardProcess, w.count)
	for _, c := range w.calls {
		if c.p.count == w.count && c.working() {
			owners[c.shard] = c.p
		}
	}
	return w.allRun() && slices.Equal(owners, w.expectedOwners())
}

// await runs the simulation until the condition holds, and returns the elapsed time.
func (w *shardWorld) await(limit time.Duration, want string, condition func() bool) time.Duration {
	began := w.now
	for !condition() {
		if w.now >= began+limit {
			w.fail("%s: timed out, want %s within %v; %s", w.stage, want, limit, w.describe())
		}
		w.runUntil(min(w.now+shardCheckInterval, began+limit))
	}
	return w.now - began
}

// maintain runs the simulation for d, during which the condition must hold.
func (w *shardWorld) maintain(d time.Duration, want string, condition func() bool) {
	for end := w.now + d; w.now < end; {
		w.runUntil(min(w.now+shardCheckInterval, end))
		w.require(condition(), want)
	}
}

func (w *shardWorld) require(ok bool, want string) {
	if !ok {
		w.fail("%s: unexpected state, want %s; %s", w.stage, want, w.describe())
	}
}

func (w *shardWorld) awaitBalance(limit time.Duration) {
	w.await(limit, "each shard on its assigned worker", w.balanced)
}

func (w *shardWorld) describe() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %d shards run", w.working(), w.count)
	for _, p := range w.processes {
		var shards []int
		for _, c := range w.calls {
			if c.p == p && c.working() {
				shards = append(shards, c.shard)
			}
		}
		slices.Sort(shards)
		fmt.Fprintf(&b, ", %v runs %v", p, shards)
	}
	for _, h := range w.cluster.slots {
		fmt.Fprintf(&b, ", %v holds slot %d", w.cluster.sessions[h.Session].p, h.Number)
	}
	return b.String()
}

// checkRecovery checks the bound of docs/reference/shards.md, starting at the end of the last fault.
// After that bound, only a handover to a returning worker may interrupt a shard.
func (w *shardWorld) checkRecovery() {
	var drain, linger time.Duration
	for _, h := range w.hosts {
		drain = max(drain, h.drain)
		linger = max(linger, h.linger)
	}
	bound := 2*max(w.ttl, linger) + 2*drain + shardRecovery
	if w.hasOtherCount() {
		w.report.Ops["shards: recovery from another count"]++
		bound += shardCountWait
	}
	deadline := w.now + bound
	w.await(bound, "every healthy shard to run", w.allRun)
	w.runUntil(deadline)
	available := func() bool { return w.allRun() || w.now < w.cluster.slotsChanged+drain+shardHandover }
	const want = "every healthy shard to keep running"
	w.maintain(30*time.Second, want, available)

	w.poison.until = 0
	w.runUntil(w.now + shardRecovery)
	w.await(shardLongestAbsence, "every worker to run its share", func() bool {
		w.require(available(), want)
		return w.balanced()
	})
}
