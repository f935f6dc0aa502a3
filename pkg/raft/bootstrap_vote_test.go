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
