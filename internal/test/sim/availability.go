package sim

import (
	"slices"
	"time"

	"github.com/coordd/coordd/internal/service/policy"
	"github.com/coordd/coordd/pkg/raft"
)

// FirstGraySeed starts the million seeds that check the availability bound of docs/guarantees.md.
// Each run injects gray failures into a healthy cluster, one at a time.
const FirstGraySeed = 5_000_000

func isGraySeed(seed uint64) bool { return seed/FirstHTTPSeed == FirstGraySeed/FirstHTTPSeed }

const (
	// writesResume is the documented bound for election timeouts of up to 2 s.
	writesResume = 5 * time.Second
	// grayFailureTime outlasts a lease, and leaves time for a second stall after writes have resumed.
	grayFailureTime = defaultTTL
	// grayRest lets the cluster recover between two failures.
	grayRest     = 8 * time.Second
	grayFailures = 3 // per run
	// grayDrift limits the error of each clock's rate.
	grayDrift = 0.02
	// grayClientPace is the interval between the workload's actions. A gray run is long.
	grayClientPace = 100 * time.Millisecond
	// writeInterval is the interval between the writes that measure availability.
	writeInterval = 50 * time.Millisecond
)

// grayCapacity keeps the workload from overloading a cluster with slow disks, which the promise
// excludes.
var grayCapacity = capacity{
	outstanding: 1024,
	entries:     policy.Bounds{Commands: 64, Bytes: 6 << 10, Entries: 16, KeepaliveWindow: 100 * time.Millisecond},
	writeBytes:  64 << 10,
}

// grayFailure leaves a healthy quorum. It lasts until the world heals.
type grayFailure struct {
	name  string
	begin func(w *world, leader *node, followers []*node)
}

var grayFailureKinds = []grayFailure{
	{"leader's links drop entries", func(w *world, leader *node, followers []*node) {
		for _, n := range followers {
			w.net.routes[leader.id][n.id].dropsEntries = true
			w.net.routes[n.id][leader.id].dropsEntries = true
		}
	}},
	{"leader cannot send", func(w *world, leader *node, followers []*node) {
		for _, n := range followers {
			w.net.routes[leader.id][n.id].cuts++
		}
	}},
	{"leader cannot receive", func(w *world, leader *node, followers []*node) {
		for _, n := range followers {
			w.net.routes[n.id][leader.id].cuts++
		}
	}},
	{"leader loses its routes", func(w *world, leader *node, _ []*node) { w.bus.cut[leader.id] = true }},
	{"leader loses its routes, and a follower's disk is full", func(w *world, leader *node, followers []*node) {
		w.bus.cut[leader.id] = true
		followers[0].fillDisk()
	}},
	{"leader's disk is full", func(_ *world, leader *node, _ []*node) { leader.fillDisk() }},
	{"leader crashes while all disks are slow", func(w *world, leader *node, followers []*node) {
		for _, n := range followers {
			n.disk.slow = 100 // up to 300 ms per write
		}
		leader.stop()
	}},
	{"transfer to a frozen follower", func(w *world, leader *node, followers []*node) {
		followers[0].freeze()
		if err := leader.core.TransferLeadership(followers[0].id, leader.clock()); err != nil {
			w.fail("node %d failed to start a transfer: %v", leader.id, err)
		}
		leader.turn()
	}},
	{"leader freezes after the followers have paused", func(w *world, leader *node, followers []*node) {
		for _, n := range followers {
			n.core.StretchTimeouts(5, n.clock())
			n.turn()
			n.later(grayFailureTime, func() { n.core.StretchTimeouts(1, n.clock()); n.turn() })
		}
		leader.freeze()
	}},
}

// fillDisk blocks the node's writes, which the node detects as the daemon does.
func (n *node) fillDisk() {
	n.disk.full = true
	n.suspendCampaigns(8 * n.timeout)
}

// configureGray establishes the conditions of the promise, with the default or the Helm chart's
// timeouts.
func (w *world) configureGray() {
	rnd := newStream(w.opt.Seed, "gray configuration", 0)
	w.checkQuorum = true
	w.capacity = grayCapacity
	w.messageBytes = 16 << 10
	w.wildClocks = false
	w.drift = min(w.drift, grayDrift)
	w.driftBound = (1+w.drift)/(1-w.drift) + 0.001
	if rnd.chance(2) {
		w.timeout = time.Second
	}
}

// runGrayFailures checks that writes resume within the bound after each failure, and that every
// holder keeps its lock.
func (w *world) runGrayFailures() {
	rnd := newStream(w.opt.Seed, "gray failures", 0)
	w.faulty = false
	w.startHolders()
	w.opt.Pace.Client = grayClientPace
	w.after(w.opt.Pace.Client, w.propose)
	for range grayFailures {
		if rnd.chance(2) {
			w.net.slow = w.timeout / 20 // each way
		}
		w.writeFor(grayRest + rnd.between(0, 2*w.timeout))
		leader := w.leader()
		if leader == nil || !w.servesSince(w.now-time.Second) {
			w.fail("the healthy cluster does not serve; %s", w.describe())
		}
		followers := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == leader })
		other := rnd.intn(len(followers))
		followers[0], followers[other] = followers[other], followers[0]
		failure := grayFailureKinds[rnd.intn(len(grayFailureKinds))]
		w.happened(failure.name)
		failure.begin(w, leader, followers)
		if stall := w.writeFor(grayFailureTime); stall > writesResume {
			w.fail("writes stalled for %v after %q; want at most %v; %s", stall, failure.name, writesResume, w.describe())
		}
		w.checkHolders(failure.name)
		if !slices.ContainsFunc(w.nodes, func(n *node) bool { return n.awake() && n.leased() }) && failure.name == "transfer to a frozen follower" {
			w.fail("no leader has a lease %v after %q; %s", grayFailureTime, failure.name, w.describe())
		}
		w.healAll()
	}
	w.writeFor(grayRest)
	w.checkHolders("the recovery")
	w.checkClockHandover()
	w.oracle.checkAcked(w)
}

// checkClockHandover sets the leader's wall clock wrong, and checks that another member leads.
func (w *world) checkClockHandover() {
	const failure = "leader's wall clock jumps"
	old := w.leader()
	old.wallOff += 2 * time.Hour
	w.writeFor(writesResume)
	if w.leader() == old {
		w.fail("node %d still leads %v after %q; want a handover", old.id, writesResume, failure)
	}
	w.checkHolders(failure)
	old.setWallRight()
}

// writeFor proposes entries for d, and returns the longest time in which the cluster served none.
func (w *world) writeFor(d time.Duration) (stall time.Duration) {
	served := w.now
	for end := w.now + d; w.now < end; {
		began := w.now
		for _, n := range w.nodes {
			if n.awake() && n.soft.Role == raft.Leader {
				n.propose(1)
			}
		}
		w.runUntil(began + writeInterval)
		stall = max(stall, w.now-served)
		if w.servesSince(began) {
			served = w.now
		}
	}
	return stall
}

// servesSince reports whether a leader that clients can reach has acknowledged a write since then.
func (w *world) servesSince(at time.Duration) bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool {
		return n.awake() && n.leadership != nil && w.bus.reaches(n) && n.ackedSince(at)
	})
}
