package raft

import (
	"testing"
	"time"
)

// A member of an explicit bootstrap learns of a term without voting, and restarts with an empty log.
func TestBootstrapVoteSurvivesNewTerm(t *testing.T) {
	t.Parallel()
	for _, vote := range []MemberID{0, 99} {
		cfg := Config{
			ID: 1, Members: []Member{{ID: 1}, {ID: 2}, {ID: 3}}, Incarnation: Incarnation{1},
			ElectionTimeoutMin: time.Second, ElectionTimeoutMax: 2 * time.Second, HeartbeatThreshold: 0.5,
			NewClusterID: ClusterID{1}, Rand: func(uint64) uint64 { return 0 },
		}
		c, err := New(cfg, Restored{HardState: HardState{Vote: vote}}, 0)
		if err != nil {
			t.Fatalf("New failed: %v", err)
		}
		c.Step(Message{Type: MsgPreVoteResp, From: 2, To: 1, Term: 1, Reject: true}, 0)
		c, err = New(cfg, Restored{HardState: c.Output().Append.HardState}, 0)
		if err != nil {
			t.Fatalf("New failed after the restart: %v", err)
		}
		if got, want := c.trusted(), vote != 0; got != want {
			t.Errorf("with vote %d in term 0, trusted returned %v after the restart, want %v", vote, got, want)
		}
	}
}

// Only the first leader has a log, so its voter cannot pass the bootstrap check a second time.
func TestBootstrapResumesAfterVoterEntersNewTermAndRestarts(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	nw.drop = func(m Message) bool {
		isHello := m.Type == MsgHello || m.Type == MsgHelloResp
		return m.Type == MsgAppend || !isHello && (m.To == 3 || m.From == 3)
	}
	if !nw.advanceUntil(5*time.Second, func() bool { return nw.leader() != nil }) {
		t.Fatal("members 1 and 2 elected no leader within 5s")
	}
	leader := nw.leader()
	voter := nw.host(3 - leader.id)
	voter.c.Step(Message{Type: MsgPreVoteResp, From: leader.id, To: voter.id, Term: leader.hard.Term + 1,
		Reject: true, Incarnation: leader.inc}, nw.now)
	nw.settle()
	for _, h := range nw.hosts {
		nw.start(h)
	}
	nw.heal()
	if !nw.advanceUntil(5*time.Second, leader.c.ready) {
		t.Errorf("the first leader committed nothing within 5s after the restart; its voter has status %+v",
			voter.c.Status())
	}
}

// Package node reads a vote in term 0 as the mark of an explicit bootstrap.
func TestBootstrapCheckStoresNoVoteInTermZero(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	nw.settle()
	if h := nw.host(1); !h.c.bootstrap.passed || h.hard != (HardState{}) {
		t.Errorf("the bootstrap check returned %v and stored %+v, want true and nothing", h.c.bootstrap.passed, h.hard)
	}
}

// Two members each wrote a first configuration. Only the one that lost records member 1.
func TestMemberVotesAfterFirstConfigurationIsReplaced(t *testing.T) {
	t.Parallel()
	lost := Configuration{Members: members(3)}
	lost.Members[0].Incarnation = Incarnation{1}
	won := Configuration{Members: members(3)}
	for _, replacement := range []Message{
		{Type: MsgAppend, Entries: []Entry{{Index: 1, Term: 2, Kind: EntryConfig, Data: won.Encode()}}},
		{Type: MsgSnapshot, Snapshot: &SnapshotMeta{Index: 2, Term: 2, ConfigIndex: 1, Config: won}},
	} {
		replacement.From = 2
		replacement.To = 1
		replacement.Term = 2
		for _, incarnation := range []Incarnation{{1}, {99}} {
			nw := newNetwork(t, 3)
			h := nw.host(1)
			h.cfg.Incarnation = incarnation
			h.hard = HardState{Term: 1}
			h.log = []Entry{{Index: 1, Term: 1, Kind: EntryConfig, Data: lost.Encode()}}
			nw.start(h)
			h.c.Step(replacement, nw.now)
			nw.turn(h)
			nw.start(h)
			if got, want := h.c.trusted(), incarnation == (Incarnation{1}); got != want {
				t.Errorf("trusted returned %v for directory %d after the %v and a restart, want %v",
					got, incarnation[0], replacement.Type, want)
			}
		}
	}
}
