package raft

import (
	"fmt"
	"testing"
	"time"
)

const (
	promised  = DefaultElectionTimeoutMin
	earlySlot = promised / 12
)

// newSlowTimerNetwork returns a cluster that member 1 leads. The followers have just received an
// append, and their randomized timeouts are as long as possible.
func newSlowTimerNetwork(t *testing.T, n int) *network {
	nw, leader := newNetworkWithLeader(t, n)
	for _, h := range nw.hosts {
		h.longestTimeout = true
	}
	nw.propose(leader, "x")
	nw.settle()
	return nw
}

// setConnected reports the state of member 1's connection to the given members.
func (nw *network) setConnected(connected bool, ids ...MemberID) {
	for _, id := range ids {
		nw.core(id).SetConnected(1, connected, nw.now)
	}
}

// heartbeatFromLeader delivers a heartbeat of member 1, even if that member has crashed.
func (nw *network) heartbeatFromLeader(to MemberID) {
	nw.core(to).Step(Message{Type: MsgHeartbeat, From: 1, To: to, Term: 1, Incarnation: nw.host(1).inc}, nw.now)
}

// wantSuccessor checks that a member wins term 2 between from and to after now.
func (nw *network) wantSuccessor(id MemberID, from, to time.Duration) {
	nw.t.Helper()
	start := nw.now
	if !nw.advanceUntil(time.Second, func() bool { return nw.leader() != nil }) {
		nw.t.Fatal("no leader was elected")
	}
	if l, took := nw.leader(), nw.now-start; l.id != id || l.c.hard.Term != 2 || took < from || took > to {
		nw.t.Fatalf("member %d won term %d after %v; want member %d, term 2, %v to %v", l.id, l.c.hard.Term, took, id, from, to)
	}
}

func TestEarlyElectionOrder(t *testing.T) {
	t.Parallel()
	t.Run("lowest ID first", func(t *testing.T) {
		nw := newSlowTimerNetwork(t, 3)
		nw.crash(1)
		nw.setConnected(false, 2, 3)
		nw.wantSuccessor(2, promised, promised+earlySlot/4)
	})
	t.Run("first member is down", func(t *testing.T) {
		nw := newSlowTimerNetwork(t, 5)
		nw.crash(1)
		nw.crash(2)
		nw.setConnected(false, 3, 4, 5)
		nw.wantSuccessor(3, promised+earlySlot, promised+2*earlySlot)
	})
	t.Run("first member runs an old release", func(t *testing.T) {
		nw := newSlowTimerNetwork(t, 3)
		nw.crash(1)
		nw.setConnected(false, 3)
		nw.wantSuccessor(3, promised+earlySlot, promised+2*earlySlot)
	})
	t.Run("first member has a stale log", func(t *testing.T) {
		nw := newSlowTimerNetwork(t, 3)
		nw.isolate(2)
		nw.propose(nw.host(1), "y")
		nw.settle()
		nw.heal()
		nw.crash(1)
		nw.setConnected(false, 2, 3)
		nw.wantSuccessor(3, promised+earlySlot, promised+2*earlySlot)
	})
	t.Run("late report", func(t *testing.T) {
		nw := newSlowTimerNetwork(t, 3)
		nw.crash(1)
		nw.advance(promised + 5*earlySlot)
		nw.setConnected(false, 2, 3)
		nw.wantSuccessor(2, 0, earlySlot/4)
		if n := nw.core(3).Stats.Elections; n != 0 {
			t.Fatalf("member 3 campaigned %d times", n)
		}
	})
	t.Run("report about a follower", func(t *testing.T) {
		nw := newSlowTimerNetwork(t, 3)
		nw.crash(1)
		nw.core(2).SetConnected(3, false, nw.now)
		nw.advance(DefaultElectionTimeoutMax - time.Millisecond)
		if nw.leader() != nil {
			t.Fatal("a member campaigned before its timeout")
		}
	})
}

// TestEarlyElectionWithUnequalPromises lets the leader's last message reach some voters later than
// the others, and after the report. The election must follow the last necessary promise closely.
func TestEarlyElectionWithUnequalPromises(t *testing.T) {
	t.Parallel()
	for _, late := range [][]MemberID{{2}, {3}, {3, 4, 5}} {
		for delay := time.Duration(0); delay < 3*earlySlot; delay += earlySlot / 8 {
			t.Run(fmt.Sprint(late, delay), func(t *testing.T) {
				nw := newSlowTimerNetwork(t, len(late)+2)
				nw.crash(1)
				nw.setConnected(false, 2, 3)
				nw.advance(delay)
				for _, id := range late {
					nw.heartbeatFromLeader(id)
				}
				start := nw.now
				nw.advanceUntil(time.Second, func() bool { return nw.leader() != nil })
				if took := nw.now - start; took < promised || took > promised+earlySlot/2 || nw.leader().c.hard.Term != 2 {
					t.Fatalf("the election took %v: %+v", took, nw.core(2).Status())
				}
			})
		}
	}
}

func TestEarlyElectionKeepsPromise(t *testing.T) {
	t.Parallel()
	for _, stored := range []time.Duration{0, promised + 3*earlySlot} {
		y := newCoreHarness(t, Config{Members: members(3)}, (&host{log: entries(1, 1), hard: HardState{Term: 1, Promise: stored}}).restored(1))
		y.step(Message{Type: MsgHeartbeat, From: 3, Term: 1})
		y.c.SetConnected(3, false, y.now)
		y.advance(max(promised, stored) - 1)
		if sent := y.respond(MsgPreVote); len(sent) > 0 {
			t.Fatalf("stored promise %v: the member campaigns within its promise", stored)
		}
		y.step(Message{Type: MsgPreVote, From: 2, Term: 2, Index: 1, LogTerm: 1})
		y.step(Message{Type: MsgVote, From: 2, Term: 2, Index: 1, LogTerm: 1})
		y.writeAll()
		if len(y.sent) != 2 || !y.sent[0].Reject || !y.sent[1].Reject {
			t.Fatalf("stored promise %v: got %+v, want two rejections", stored, y.sent)
		}
		y.advance(earlySlot / 4)
		if sent := y.respond(MsgPreVote); len(sent) != 2 {
			t.Fatalf("stored promise %v: got %d pre-vote requests after the promise, want 2", stored, len(sent))
		}
	}
}

func TestEarlyElectionRequiresEligibility(t *testing.T) {
	t.Parallel()
	r := (&host{log: entries(1, 1), hard: HardState{Term: 1}}).restored(1)
	r.Recovering = &Mark{LastTerm: 1, Last: 5}
	y := newCoreHarness(t, Config{Members: members(3)}, r)
	y.step(Message{Type: MsgHeartbeat, From: 3, Term: 1})
	y.writeAll()
	y.c.SetConnected(3, false, y.now)
	y.advance(promised + earlySlot)
	if len(y.respond(MsgPreVote)) > 0 {
		t.Fatal("a member that lost entries campaigns")
	}
	if next := y.c.NextTick(); next <= y.now {
		t.Fatalf("the next tick is %v overdue", y.now-next)
	}
}

func TestEarlyElectionLeavesTimerRunning(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 1}, 1)
	y.step(Message{Type: MsgHeartbeat, From: 3, Term: 1})
	y.writeAll()
	timeout := y.c.election.at
	y.c.SetConnected(3, false, y.now)
	y.advance(promised + earlySlot/8)
	for _, id := range []MemberID{2, 3} {
		y.step(Message{Type: MsgPreVoteResp, From: id, Term: 1, Reject: true})
	}
	if y.c.role != PreCandidate || y.c.election.at != timeout {
		t.Fatalf("role %v, timer moved by %v", y.c.role, y.c.election.at-timeout)
	}
	y.advance(timeout - y.now)
	if wait := y.c.NextTick() - y.now; wait != y.c.cfg.heartbeatPeriod() {
		t.Fatalf("after the timeout, the next retry is in %v; want a heartbeat period", wait)
	}
}

func TestEarlyElectionSparesLivingLeader(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(nw *network){
		"wrong reports": func(nw *network) { nw.setConnected(false, 2, 3) },
		"one connection stays closed": func(nw *network) {
			nw.drop = func(m Message) bool { return m.From == 1 && m.To == 2 }
			nw.setConnected(false, 2)
		},
		"all connections reopen and heartbeats are lost": func(nw *network) {
			nw.isolate(1)
			nw.setConnected(false, 2, 3)
			nw.advance(earlySlot)
			nw.setConnected(true, 2, 3)
			nw.advance(promised + earlySlot)
			nw.heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			nw := newSlowTimerNetwork(t, 3)
			disturb(nw)
			nw.advance(2 * time.Second)
			if l := nw.leader(); l == nil || l.id != 1 || l.c.hard.Term != 1 {
				t.Fatalf("the leader's term ended: %+v", nw.core(1).Status())
			}
		})
	}
}
