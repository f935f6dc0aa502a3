package raft

import (
	"testing"
	"time"
)

func TestBroadcastTimeEndsAtQuorum(t *testing.T) {
	t.Parallel()
	y := one(t, 5, HardState{Term: 3}, 1)
	y.lead()
	const ms = time.Millisecond
	start := y.now
	respond := func(at time.Duration, from MemberID, round uint64, want time.Duration) {
		t.Helper()
		y.c.Step(Message{Type: MsgHeartbeatResp, From: from, To: 1, Term: y.c.hard.Term, Session: y.c.peer(from).pr.Session, Round: round}, start+at)
		if got := y.c.Output().Broadcast; got != want {
			t.Errorf("member %d acknowledges round %d after %v: broadcast time %v, want %v", from, round, at, got, want)
		}
	}
	respond(2*ms, 2, 1, 0)
	respond(3*ms, 2, 1, 0) // a duplicate
	respond(7*ms, 3, 1, 7*ms)
	respond(9*ms, 4, 1, 0) // after the quorum

	// Round 2 is lost, so the time runs until a quorum acknowledges round 3.
	y.c.Tick(start + 75*ms)
	y.c.Tick(start + 150*ms)
	respond(151*ms, 4, 3, 0)
	respond(152*ms, 5, 3, 77*ms)
	respond(153*ms, 2, 2, 0)
}
