package raft

import (
	"errors"
	"testing"
	"time"
)

// newNetworkWithUnrecordedVoter starts members 1 and 2 of three, as after an explicit bootstrap.
func newNetworkWithUnrecordedVoter(t *testing.T) *network {
	nw := newNetwork(t, 3)
	nw.crash(3)
	for _, h := range nw.hosts[:2] {
		h.hard.Vote = h.id
		nw.start(h)
	}
	return nw
}

func proposeRemoval(nw *network, leader *host, id MemberID) (uint64, error) {
	conf, _ := leader.c.Config()
	next, err := conf.Without(id)
	must(nw.t, err)
	return leader.c.ProposeConfChange(next, nw.now)
}

func TestConfChangeWaitsForRecordedQuorum(t *testing.T) {
	t.Parallel()
	nw := newNetworkWithUnrecordedVoter(t)
	leader := nw.elect(1)
	if _, err := proposeRemoval(nw, leader, 2); !errors.Is(err, ErrChangePending) {
		t.Fatalf("removing member 2 before member 3 started returned %v, want ErrChangePending", err)
	}
	nw.start(nw.host(3))
	nw.advance(time.Second)
	index, err := proposeRemoval(nw, leader, 2)
	must(t, err)
	nw.advance(time.Second)
	if leader.state.Commit != index {
		t.Errorf("the commit index is %d after the second attempt, want %d", leader.state.Commit, index)
	}
}

func TestConfChangeRemovesUnrecordedVoter(t *testing.T) {
	t.Parallel()
	nw := newNetworkWithUnrecordedVoter(t)
	leader := nw.elect(1)
	index, err := proposeRemoval(nw, leader, 3)
	must(t, err)
	nw.advance(time.Second)
	if leader.state.Commit != index {
		t.Errorf("the commit index is %d after the removal, want %d", leader.state.Commit, index)
	}
}

// Storage restores only the last two configurations, so the first of them must be committed. The
// leader therefore cannot record member 3 until the other recorded voter returns.
func TestUnrecordedVoterWaitsForPendingConfiguration(t *testing.T) {
	t.Parallel()
	nw := newNetworkWithUnrecordedVoter(t)
	nw.drop = func(m Message) bool { return m.Type == MsgAppend }
	if !nw.advanceUntil(5*time.Second, func() bool { return nw.leader() != nil }) {
		t.Fatal("members 1 and 2 elected no leader within 5s")
	}
	leader := nw.leader()
	voter := nw.host(3 - leader.id)
	nw.crash(voter.id)
	nw.start(nw.host(3))
	nw.heal()
	nw.advance(5 * time.Second)
	if s := leader.state; s.Commit != 0 || s.ConfigIndex != 1 {
		t.Fatalf("the leader has commit index %d and configuration %d, want 0 and 1", s.Commit, s.ConfigIndex)
	}
	nw.start(voter)
	if !nw.advanceUntil(5*time.Second, func() bool { return nw.host(3).state.Commit > 0 }) {
		t.Error("member 3 committed nothing within 5s after the recorded voter returned")
	}
}

// Member 3 has the same storage and receives the same requests in both cases. If member 3 was
// wiped, its vote would elect a leader that lacks a committed entry.
func TestUninitializedVoterCannotCompleteQuorum(t *testing.T) {
	t.Parallel()
	for _, wiped := range []bool{false, true} {
		nw := newNetworkWithUnrecordedVoter(t)
		leader := nw.elect(1)
		nw.crash(2)
		third := nw.host(3)
		if wiped {
			nw.start(third)
			index := nw.propose(leader, "stored by members 1 and 3")
			if !nw.advanceUntil(time.Second, func() bool { return leader.state.Commit >= index }) {
				t.Fatal("members 1 and 3 did not commit an entry within 1s")
			}
			third.hard = HardState{}
			third.log = nil
			third.inc = Incarnation{33}
			third.cfg.Incarnation = third.inc
		}
		nw.crash(1)
		nw.start(nw.host(2))
		nw.start(third)
		if nw.advanceUntil(5*time.Second, func() bool { return nw.leader() != nil }) {
			t.Errorf("wiped %v: members 2 and 3 elected member %d, want no leader", wiped, nw.leader().id)
		}
	}
}
