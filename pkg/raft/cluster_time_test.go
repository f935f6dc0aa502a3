package raft

import (
	"testing"
	"time"
)

// TestClusterTimeIsMonotonic verifies that cluster time never decreases across idle periods, load
// and failovers. After a failover, it includes the time since the new leader received its last
// entry.
func TestClusterTimeIsMonotonic(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	id := MemberID(1)
	var before int64
	for round := range 6 {
		l := nw.elect(id)
		for range 20 {
			nw.advance(10 * time.Millisecond)
			nw.propose(l, "x")
		}
		nw.advance(time.Second)
		start, ok := l.c.ClusterTime(nw.now)
		nw.advance(time.Second)
		end, _ := l.c.ClusterTime(nw.now)
		if !ok || end-start != int64(time.Second) || start <= before {
			t.Fatalf("round %d: from %v to %v in a second, before %v", round, start, end, before)
		}
		before = end
		id = id%3 + 1
		// The next leader has had the last entry for two seconds, which must be included. The
		// election adds up to a few hundred milliseconds.
		nw.isolate(l.id)
		next := nw.elect(id)
		nw.heal()
		if now, _ := next.c.ClusterTime(nw.now); now < end {
			t.Fatalf("round %d: cluster time %v after %v", round, now, end)
		}
	}
	nw.advance(time.Second)
	nw.same()
	last := int64(0)
	for _, e := range nw.host(1).log {
		if e.Time < last {
			t.Fatalf("time of entry %d decreased from %d to %d", e.Index, last, e.Time)
		}
		last = e.Time
	}
	if last < int64(10*time.Second) {
		t.Fatalf("cluster time did not advance: %v", time.Duration(last))
	}
}

// TestClusterTimeExcludesDowntime verifies that cluster time resumes from the last entry after all
// members were down.
func TestClusterTimeExcludesDowntime(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.propose(l, "x")
	nw.advance(time.Second)
	last := l.log[len(l.log)-1].Time
	for _, h := range nw.hosts {
		nw.crash(h.id)
	}
	nw.now += time.Hour
	start := nw.now
	for _, h := range nw.hosts {
		nw.start(h)
	}
	nw.elect(2)
	now, _ := nw.core(2).ClusterTime(nw.now)
	if up := int64(nw.now - start); now != last+up {
		t.Fatalf("cluster time %d, want %d + %d", now, last, up)
	}
	if _, ok := nw.core(1).ClusterTime(nw.now); ok {
		t.Fatal("a follower has cluster time")
	}
}

// TestClusterTimeCountsOutageOfRunningMember verifies that cluster time includes a period without a
// quorum if the next leader kept running.
func TestClusterTimeCountsOutageOfRunningMember(t *testing.T) {
	t.Parallel()
	const outage = 10 * time.Second
	nw, l := newNetworkWithLeader(t, 3)
	nw.propose(l, "x")
	nw.advance(time.Second)
	before, _ := l.c.ClusterTime(nw.now)
	nw.crash(2)
	nw.crash(3)
	nw.advance(outage)
	if _, leads := l.c.ClusterTime(nw.now); leads {
		t.Fatal("member 1 leads without a quorum, want no leader")
	}
	nw.start(nw.host(2))
	after, _ := nw.elect(1).c.ClusterTime(nw.now)
	if got := time.Duration(after - before); got < outage {
		t.Errorf("cluster time advanced by %v during the outage, want at least %v", got, outage)
	}
}

// TestClusterTimeUnderLoad verifies that timestamps are based on the last appended entry, whether
// or not it has been applied.
func TestClusterTimeUnderLoad(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.advance(200 * time.Millisecond) // let the followers apply the first entries
	nw.host(2).holdApply = true
	nw.host(2).c.cfg.MaxApplyBytes = 1
	start := l.c.log.lastEntry().Time
	at := nw.now
	for range 100 {
		nw.advance(5 * time.Millisecond)
		nw.propose(l, "x")
	}
	nw.settle()
	elapsed := nw.now - at
	nw.isolate(1)
	next := nw.elect(2)
	if now, _ := next.c.ClusterTime(nw.now); now-start < int64(elapsed) {
		t.Fatalf("%v of load count as %v", elapsed, time.Duration(now-start))
	}
}
