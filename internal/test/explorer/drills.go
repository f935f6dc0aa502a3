package explorer

import (
	"time"

	"github.com/coordd/coordd/pkg/raft"
)

// runDrill disturbs a healthy cluster once. State that the schedule left behind must not change
// the result.
func (w *world) runDrill() {
	leader := w.leader()
	var followers []*host
	for _, h := range w.members() {
		if h.state.Role == raft.Follower {
			followers = append(followers, h)
		}
	}
	if len(followers) <= len(leader.conf().Voters())/2 {
		return // the cluster tolerates no failure
	}
	follower := pick(w, followers...)
	pick(w,
		func() { w.drillFailover(leader) },
		func() { w.drillStuckDisks(leader, followers) },
		func() { w.drillRejoin(leader, follower) },
		func() { w.drillTransfer(leader, follower) },
		func() { w.drillRemoval(leader, follower) },
	)()
}

// drillFailover isolates the leader. The others elect a new one, and cluster time keeps running.
func (w *world) drillFailover(leader *host) {
	w.count(leader, "failover drill")
	last := leader.log.last()
	start := w.now
	leader.side = 1
	if !w.runUntil(healTimeout, func() bool { return w.committed.last().Term > last.Term }) {
		failf("no new leader committed an entry within %v after n%d was isolated", healTimeout, leader.id)
	}
	successor := w.host(w.term(w.lastLedTerm).leader)
	clusterTime, leads := successor.core.ClusterTime(successor.now)
	if passed := time.Duration(clusterTime - last.Time); leads && passed < w.now-start {
		failf("cluster time advanced by %v during a failover, want at least %v", passed, w.now-start)
	}
	if w.checkQuorum && !w.runUntil(settleTime, func() bool { return !leader.leads() }) {
		failf("the isolated leader n%d did not step down within %v", leader.id, settleTime)
	}
}

// drillStuckDisks blocks the writes of all followers. No other leader could do better, so the
// leader stays and serves reads (rules 13 and 24).
func (w *world) drillStuckDisks(leader *host, followers []*host) {
	w.count(leader, "stuck disk drill")
	for _, h := range followers {
		h.diskStuck = true
	}
	w.propose(leader)
	w.expectLeaderStays(leader, 3*settleTime, "the followers' disks were stuck")
	w.expectReads()
}

// drillRejoin isolates a follower for a while, which must not cause an election.
func (w *world) drillRejoin(leader, follower *host) {
	w.count(follower, "rejoin drill")
	follower.side = 1
	w.expectLeaderStays(leader, settleTime, "a follower was isolated")
	follower.side = 0
	w.expectLeaderStays(leader, settleTime, "a follower rejoined")
	w.expectWrite()
}

// drillTransfer transfers leadership to a follower that has missed an entry.
func (w *world) drillTransfer(leader, target *host) {
	w.count(target, "transfer drill")
	target.side = 1
	w.propose(leader)
	w.round()
	target.side = 0
	if err := leader.core.TransferLeadership(target.id, leader.now); err != nil {
		failf("TransferLeadership from n%d to n%d failed: %v", leader.id, target.id, err)
	}
	w.output(leader)
	if !w.runUntil(settleTime, target.leads) {
		failf("n%d did not become leader within %v after a transfer", target.id, settleTime)
	}
}

// drillRemoval removes a follower, which learns of that and causes no election (rule 7).
func (w *world) drillRemoval(leader, follower *host) {
	w.count(follower, "removal drill")
	next, err := leader.conf().Without(follower.id)
	if err == nil {
		err = w.proposeConfiguration(leader, next)
	}
	if err != nil {
		failf("removing n%d failed: %v", follower.id, err)
	}
	w.expectLeaderStays(leader, settleTime, "a follower was removed")
	if !follower.state.Removed {
		failf("n%d did not learn of its removal within %v", follower.id, settleTime)
	}
}

func (w *world) expectLeaderStays(leader *host, d time.Duration, situation string) {
	if w.runUntil(d, func() bool { return w.leader() != leader }) {
		failf("n%d lost its leadership when %s, want no election", leader.id, situation)
	}
}
