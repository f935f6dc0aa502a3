package raft

import (
	"slices"
	"testing"
	"time"
)

// TestBootstrapWaitsForAllMembers verifies that no leader is elected until every listed member has
// reported an empty log.
func TestBootstrapWaitsForAllMembers(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	nw.hosts[2].down = true
	nw.advance(5 * time.Second)
	for _, h := range nw.hosts[:2] {
		if h.c.role != Follower || h.c.hard.Term != 0 || !h.state.Blank {
			t.Fatalf("without the third: %+v", h.c.Status())
		}
		if got := h.c.Status().Awaited; !slices.Equal(got, []MemberID{3}) {
			t.Fatalf("member %d awaits %v, want only the third member", h.id, got)
		}
	}
	nw.start(nw.host(3))
	nw.advance(2 * time.Second)
	l := nw.leader()
	if l == nil || l.state.Blank {
		t.Fatal("no leader with all three")
	}
	for _, h := range nw.hosts {
		if got := h.c.Status().Awaited; got != nil {
			t.Errorf("with a leader member %d waits for %v", h.id, got)
		}
	}
	conf, index := l.c.Config()
	if index != 1 || conf.ClusterID != l.cfg.NewClusterID {
		t.Fatalf("configuration at %d: %+v", index, conf)
	}
	for _, m := range conf.Members {
		if m.Incarnation != nw.host(m.ID).inc {
			t.Fatalf("member %d has incarnation %v", m.ID, m.Incarnation)
		}
	}
}

// TestBootstrapSurvivesCrash stops the first candidate right after its vote is durable, and
// verifies that the cluster still bootstraps.
func TestBootstrapSurvivesCrash(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	h := nw.host(1)
	h.shortestTimeout = true
	h.c.resetElectionTimer()
	nw.drop = func(m Message) bool { return m.Type == MsgVote }
	if !nw.advanceUntil(5*time.Second, func() bool { return h.c.role == Candidate }) {
		t.Fatal("member 1 did not campaign")
	}
	// The other members forget that they passed the bootstrap check. Member 1 restarts with a vote.
	for _, h := range nw.hosts {
		nw.crash(h.id)
	}
	nw.heal()
	for _, h := range nw.hosts {
		nw.start(h)
	}
	if h.hard.Vote != 1 || len(h.log) > 0 {
		t.Fatalf("disk of 1: %+v", h.hard)
	}
	if !nw.advanceUntil(3*time.Second, func() bool { l := nw.leader(); return l != nil && l.c.ready() }) {
		t.Fatal("cluster did not bootstrap")
	}
}

// TestMemberWithWipedVolumeNeitherVotesNorCounts restarts a member with the same flags and an empty
// data directory. The wiped member must not help elect the third member, which lacks an entry that
// the wiped member had acknowledged.
func TestMemberWithWipedVolumeNeitherVotesNorCounts(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.crash(3)
	i := nw.propose(l, "committed by 1 and 2")
	nw.advance(200 * time.Millisecond)
	if l.c.log.commit != i {
		t.Fatal("not committed")
	}
	nw.crash(1)
	wiped := nw.host(2)
	nw.crash(2)
	wiped.hard, wiped.log = HardState{}, nil
	wiped.inc = Incarnation{99}
	wiped.cfg.Incarnation = wiped.inc
	nw.start(wiped)
	nw.start(nw.host(3))
	nw.advance(5 * time.Second)
	if nw.leader() != nil || wiped.c.hard.Vote != 0 || !wiped.state.Blank {
		t.Fatalf("a wiped member took part: %+v", wiped.c.Status())
	}
	// With member 1 back, a quorum can recover the entry. The wiped member is excluded until it is
	// replaced.
	nw.start(l)
	if !nw.advanceUntil(3*time.Second, func() bool { return nw.leader() != nil && nw.leader().c.ready() }) {
		t.Fatal("quorum did not elect a leader")
	}
	if nw.leader() != l || nw.core(1).Stats.WrongIncarnation == 0 {
		t.Fatalf("leader %d, stats %+v", nw.leader().id, nw.core(1).Stats)
	}
	nw.crash(3)
	j := nw.propose(l, "x")
	nw.advance(200 * time.Millisecond)
	if l.c.log.commit >= j {
		t.Fatal("the wiped member's acknowledgement counted")
	}
}

// TestIncarnationCountsOnceRecorded starts a cluster without the incarnation of one member. That
// member's acknowledgements count only after the leader has recorded the incarnation automatically.
func TestIncarnationCountsOnceRecorded(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	conf := Configuration{ClusterID: ClusterID{1}, Members: members(3)}
	conf.Members[0].Incarnation, conf.Members[1].Incarnation = nw.host(1).inc, nw.host(2).inc
	first := []Entry{{Index: 1, Term: 1, Kind: EntryConfig, Data: conf.Encode()}}
	for _, id := range []MemberID{1, 2} {
		h := nw.host(id)
		h.hard, h.log = HardState{Term: 1, Vote: 1, Commit: 1}, first
		nw.start(h)
	}
	nw.host(3).down = true
	l := nw.elect(1)
	nw.crash(2)
	nw.start(nw.host(3))
	nw.advance(200 * time.Millisecond)
	got, _ := l.c.Config()
	if m, _ := got.Member(3); m.Incarnation != nw.host(3).inc || got.ClusterID != conf.ClusterID {
		t.Fatalf("configuration %+v", got)
	}
	i := nw.propose(l, "x")
	nw.advance(200 * time.Millisecond)
	if l.c.log.commit < i || nw.core(3).log.commit == 0 {
		t.Fatalf("commit %d of %d", l.c.log.commit, i)
	}
}

// TestNodeWithoutMembersWaits verifies that a node without static members sends no hellos and does
// not campaign until it receives a configuration from a leader.
func TestNodeWithoutMembersWaits(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 1, func(c *Config) { c.Members = nil })
	h := nw.host(1)
	nw.advance(5 * time.Second)
	if h.c.hard.Term != 0 || h.c.role != Follower || !h.state.Blank {
		t.Fatalf("alone: %+v", h.c.Status())
	}
	conf := Configuration{Members: members(2)}
	conf.Members[0].Incarnation = h.inc
	h.c.Step(Message{Type: MsgAppend, From: 2, To: 1, Term: 3, Entries: []Entry{{Index: 1, Term: 3, Kind: EntryConfig, Data: conf.Encode()}}}, nw.now)
	nw.turn(h)
	if h.state.Blank || h.c.leader != 2 || len(nw.queue) != 1 || nw.queue[0].Index != 1 {
		t.Fatalf("with a leader: %+v, sent %+v", h.c.Status(), nw.queue)
	}
}

// TestBootstrapIgnoresHelloResponsesFromBeforeRestart verifies that only responses with the current
// nonce count.
func TestBootstrapIgnoresHelloResponsesFromBeforeRestart(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 2)
	h := nw.host(1)
	h.c.Step(Message{Type: MsgHelloResp, From: 2, To: 1, Blank: true, Round: 5}, nw.now)
	if h.c.bootstrap.passed {
		t.Fatal("bootstrap check passed on a response with the wrong nonce")
	}
	h.c.Step(Message{Type: MsgHelloResp, From: 2, To: 1, Blank: false, Round: h.c.bootstrap.nonce}, nw.now)
	if h.c.bootstrap.passed {
		t.Fatal("passed although the other has a log")
	}
	h.c.Step(Message{Type: MsgHelloResp, From: 2, To: 1, Blank: true, Round: h.c.bootstrap.nonce}, nw.now)
	if !h.c.bootstrap.passed {
		t.Fatal("not passed")
	}
}

// A recovering member never campaigns, and votes only for a candidate whose log reaches its mark.
// Recovery ends when its own log reaches the mark.
func TestMemberInRecovery(t *testing.T) {
	t.Parallel()
	h := &host{id: 1, log: entries(1, 1, 1), hard: HardState{Term: 5, Commit: 2}}
	r := h.restored(9)
	r.HardState.Commit = 4 // the committed entry was lost
	r.Recovering = &Mark{LastTerm: 3, Last: 6}
	y := newCoreHarness(t, Config{Members: members(3)}, r)
	y.advance(5 * time.Second)
	if y.c.role != Follower || y.c.hard.Term != 5 || len(y.drainSent(MsgPreVote)) > 0 || !y.c.Output().State.Recovering {
		t.Fatalf("it stood: %+v", y.c.Status())
	}
	term := uint64(5)
	for _, tc := range []struct {
		index, logTerm uint64
		grant          bool
	}{{2, 1, false}, {9, 2, false}, {5, 3, false}, {6, 3, true}, {3, 4, true}} {
		for _, typ := range []MessageType{MsgPreVote, MsgVote} {
			term++
			y.step(Message{Type: typ, From: 2, Term: term, Index: tc.index, LogTerm: tc.logTerm})
			if m := y.respond(typ + 1); len(m) != 1 || m[0].Reject == tc.grant {
				t.Fatalf("%v of (%d, %d): %+v", typ, tc.logTerm, tc.index, m)
			}
		}
	}
	y.step(Message{Type: MsgAppend, From: 2, Term: term, Index: 2, LogTerm: 1, Entries: entries(3, 3, 3)})
	if m := y.respond(MsgAppendResp); len(m) != 1 || m[0].Index != 4 || y.c.recovering == nil {
		t.Fatalf("acknowledged %+v", m)
	}
	y.step(Message{Type: MsgAppend, From: 2, Term: term, Index: 4, LogTerm: 3, Entries: entries(5, 3, 3)})
	if y.c.recovering != nil {
		t.Fatal("still in recovery after reaching the mark")
	}
	y.writeAll()
	y.advance(time.Second)
	if y.c.role != PreCandidate {
		t.Fatalf("member did not campaign after recovery: %+v", y.c.Status())
	}
}

// TestWitnessTriggersRecovery verifies that a member enters recovery if a peer has seen entries
// that its log no longer contains.
func TestWitnessTriggersRecovery(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1, 2)
	y.c.Witnessed(Mark{LastTerm: 1, Last: 90}, y.now)
	if y.c.recovering != nil {
		t.Fatal("an older mark")
	}
	y.advance(time.Second)
	y.c.Witnessed(Mark{LastTerm: 2, Last: 3}, y.now)
	if y.c.recovering == nil || y.c.role != Follower {
		t.Fatalf("not recovering: %+v", y.c.Status())
	}
	y.c.Witnessed(Mark{LastTerm: 2, Last: 5}, y.now)
	y.c.Witnessed(Mark{LastTerm: 2, Last: 4}, y.now)
	if y.c.recovering.Last != 5 {
		t.Fatalf("mark %+v", y.c.recovering)
	}
}

// Acknowledgements count only after the entry that records the incarnation takes effect.
func TestIncarnationUnrecordedAcksDoNotCount(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.lead()
	ack := func() {
		y.step(Message{Type: MsgAppendResp, From: 2, Term: 4, Session: y.c.peer(2).pr.Session, Index: y.c.log.last, Incarnation: Incarnation{5}})
		y.writeAll()
	}
	ack()
	if y.c.log.commit != 0 || y.c.peer(2).pr.Match != 0 {
		t.Fatalf("commit %d", y.c.log.commit)
	}
	conf, index := y.c.Config()
	if m, _ := conf.Member(2); m.Incarnation != (Incarnation{5}) || index != 3 {
		t.Fatalf("configuration at %d: %+v", index, conf)
	}
	ack()
	if y.c.log.commit != 3 {
		t.Fatalf("commit %d", y.c.log.commit)
	}
}

// The cluster has already bootstrapped, so only a leader can add this member.
func TestBootstrapDoesNotAwaitMemberWithLog(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	conf := Configuration{ClusterID: ClusterID{1}, Members: members(3)}
	conf.Members[0].Incarnation = nw.host(1).inc
	old := nw.host(1)
	old.hard, old.log = HardState{Term: 1, Vote: 1, Commit: 1}, []Entry{{Index: 1, Term: 1, Kind: EntryConfig, Data: conf.Encode()}}
	nw.start(old)
	nw.host(3).down = true
	nw.advance(time.Second)
	if s := nw.core(2).Status(); !s.Blank || s.Awaited != nil {
		t.Errorf("%+v", s)
	}
}

func TestBootstrapWaitsWhileHeld(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		nw := newNetwork(t, size)
		for _, h := range nw.hosts {
			nw.crash(h.id)
			h.hard, h.log = HardState{}, nil
			h.cfg.HoldBootstrap = true
		}
		for _, h := range nw.hosts {
			nw.start(h)
		}
		nw.advance(5 * time.Second)
		for _, h := range nw.hosts {
			if h.c.hard.Term != 0 || !h.state.Blank {
				t.Fatalf("held member %d of %d: %+v", h.id, size, h.c.Status())
			}
			h.c.HoldBootstrap(false, h.c.now)
		}
		if !nw.advanceUntil(5*time.Second, func() bool { return nw.leader() != nil }) {
			t.Errorf("%d members elected no leader after the release", size)
		}
	}
}
