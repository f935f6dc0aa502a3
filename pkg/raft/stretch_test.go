package raft

import (
	"testing"
	"time"
)

func (nw *network) stretch(factor int, ids ...MemberID) {
	for _, id := range ids {
		nw.core(id).StretchTimeouts(factor, nw.now)
	}
}

func TestStretchedTimeoutsOutlastSilence(t *testing.T) {
	t.Parallel()
	nw, leader := newNetworkWithLeader(t, 3)
	nw.stretch(maxStretch, 1, 2, 3)
	nw.isolate(1)
	nw.advance(3 * DefaultElectionTimeoutMin)
	if leader.c.role != Leader || nw.core(2).Stats.Elections+nw.core(3).Stats.Elections > 0 {
		t.Fatalf("an election started; member 1 is %v", leader.c.role)
	}
	if until, ok := leader.c.Lease(nw.now); ok {
		t.Errorf("the lease lasts another %v", until-nw.now)
	}
}

func TestStretchedTimeoutsAreBounded(t *testing.T) {
	t.Parallel()
	for factor, limit := range map[int]time.Duration{-1: 1, 0: 1, 1: 1, 1000: maxStretch} {
		nw, leader := newNetworkWithLeader(t, 3)
		nw.stretch(factor, 1, 2, 3)
		nw.isolate(1)
		nw.advance(DefaultElectionTimeoutMin / 2)
		if leader.c.role != Leader || nw.core(2).role != Follower {
			t.Fatalf("factor %d shortened the timeouts", factor)
		}
		nw.advance(limit * DefaultElectionTimeoutMax)
		if leader.c.role == Leader || nw.core(2).Stats.Elections+nw.core(3).Stats.Elections == 0 {
			t.Errorf("factor %d: no election started, or member 1 is still %v", factor, leader.c.role)
		}
	}
}

func TestStretchedTimeoutsKeepEarlyElection(t *testing.T) {
	t.Parallel()
	nw := newSlowTimerNetwork(t, 3)
	nw.stretch(maxStretch, 2, 3)
	nw.crash(1)
	nw.setConnected(false, 2, 3)
	nw.wantSuccessor(2, promised, promised+earlySlot/4)
}

func TestStretchAddsLimitedTime(t *testing.T) {
	t.Parallel()
	nw, old := newNetworkWithLeader(t, 3, withTimeouts(time.Second))
	nw.advance(time.Second) // the followers draw different timeouts
	nw.stretch(maxStretch, 1, 2, 3)
	nw.isolate(1)
	const limit = 3500 * time.Millisecond
	nw.advance(limit)
	if next := nw.leader(); next == nil || next == old || old.c.role == Leader {
		t.Fatalf("member 1 is %v and member 2 is %v after %v; want a new leader", old.c.role, nw.core(2).role, limit)
	}
}
