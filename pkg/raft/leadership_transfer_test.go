package raft

import (
	"testing"
	"time"
)

// TestTransfer transfers leadership to a specific member and to the most up-to-date one, without
// waiting for a timeout.
func TestTransfer(t *testing.T) {
	t.Parallel()
	for _, to := range []MemberID{0, 2, 3} {
		nw, l := newNetworkWithLeader(t, 3)
		term := l.c.hard.Term
		must(t, l.c.TransferLeadership(to, nw.now))
		nw.settle() // no time passes
		other := nw.leader()
		if other == nil || other == l || other.c.hard.Term != term+1 || (to != 0 && other.id != to) || !other.c.ready() {
			t.Fatalf("after a transfer to %d: %+v", to, l.c.Status())
		}
		if l.c.role != Follower || l.c.leader != other.id {
			t.Fatalf("the old leader: %+v", l.c.Status())
		}
	}
}

// TestTransferToASlowMember verifies that the target catches up first, and that proposals are
// rejected meanwhile.
func TestTransferToASlowMember(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.drop = func(m Message) bool { return m.To == 3 && m.Type == MsgAppend }
	for range 100 {
		nw.propose(l, "x")
	}
	nw.settle()
	must(t, l.c.TransferLeadership(3, nw.now))
	if _, _, err := l.c.Propose([]Proposal{{Kind: EntryCommand}}, nw.now); err != ErrTransferring {
		t.Fatalf("error %v", err)
	}
	if err := l.c.TransferLeadership(2, nw.now); err != ErrTransferring {
		t.Fatalf("error %v", err)
	}
	nw.advance(50 * time.Millisecond)
	if nw.leader() != l {
		t.Fatal("leadership was transferred to a member that lacks entries")
	}
	nw.heal()
	if !nw.advanceUntil(250*time.Millisecond, func() bool { return nw.core(3).ready() }) {
		t.Fatalf("leadership was not transferred: %+v", l.c.Status())
	}
	nw.advance(time.Second)
	nw.same()
}

// TestTransferTimesOut verifies that the leader resumes after one election timeout, and regains its
// lease in a new term.
func TestTransferTimesOut(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.advance(100 * time.Millisecond)
	if _, ok := l.c.Lease(nw.now); !ok {
		t.Fatal("no lease before the transfer")
	}
	nw.isolate(3)
	term := l.c.hard.Term
	must(t, l.c.TransferLeadership(3, nw.now))
	if _, ok := l.c.Lease(nw.now); ok {
		t.Fatal("lease is valid during a transfer")
	}
	nw.advance(DefaultElectionTimeoutMax)
	if l.c.role != Leader {
		t.Fatalf("leader did not resume: %+v", l.c.Status())
	}
	i := nw.propose(l, "x")
	nw.advance(time.Second)
	if l.c.log.commit < i {
		t.Fatal("nothing is committed after the transfer")
	}
	if _, ok := l.c.Lease(nw.now); !ok || l.c.hard.Term != term+1 {
		t.Fatalf("Lease returned %v in term %d after a failed transfer; want true in term %d", ok, l.c.hard.Term, term+1)
	}
	nw.heal()
	nw.queue = append(nw.queue, Message{Type: MsgTimeoutNow, From: 1, To: 3, Term: term, Incarnation: l.inc})
	nw.advance(time.Second)
	if nw.leader() != l {
		t.Fatal("unexpected leader change")
	}
}

// TestFailedTransferKeepsLeaseOffInItsTerm covers a leader that cannot start a new term: the delayed
// request to campaign can still succeed.
func TestFailedTransferKeepsLeaseOffInItsTerm(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.drop = func(m Message) bool { return m.Type == MsgTimeoutNow }
	l.c.SetStandby(true, nw.now)
	must(t, l.c.TransferLeadership(3, nw.now))
	nw.advance(time.Second)
	if _, ok := l.c.Lease(nw.now); ok || l.c.role != Leader {
		t.Fatalf("Lease returned %v on a %v after a failed transfer; want false on the leader", ok, l.c.role)
	}
}

func TestTransferToLaggingMemberKeepsTheTerm(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.drop = func(m Message) bool { return m.To == 3 && m.Type == MsgAppend }
	nw.propose(l, "x")
	term := l.c.hard.Term
	must(t, l.c.TransferLeadership(3, nw.now))
	nw.advance(time.Second)
	if _, ok := l.c.Lease(nw.now); !ok || l.c.hard.Term != term {
		t.Fatalf("Lease returned %v in term %d after a failed transfer; want true in term %d", ok, l.c.hard.Term, term)
	}
}

func TestTransferTriesAnotherMember(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.core(2).SetStandby(true, nw.now) // as after a disk stall, which the leader cannot see
	for range 2 {
		must(t, l.c.TransferLeadership(0, nw.now))
		nw.advance(time.Second)
	}
	if nw.leader() != nw.host(3) {
		t.Fatalf("member 1 has status %+v after two transfers; want member 3 to lead", l.c.Status())
	}
}

// TestTransferRejections checks the errors for invalid transfer requests.
func TestTransferRejections(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	if err := y.c.TransferLeadership(2, y.now); err != ErrNotLeader {
		t.Fatalf("follower: %v", err)
	}
	y.lead()
	if err := y.c.TransferLeadership(99, y.now); !isErr(err, ErrNoTransferTarget) {
		t.Fatalf("unknown: %v", err)
	}
	y.c.peer(2).standby = true
	if err := y.c.TransferLeadership(2, y.now); !isErr(err, ErrNoTransferTarget) {
		t.Fatalf("standby: %v", err)
	}
	if err := y.c.TransferLeadership(1, y.now); err != nil || y.c.lead.noLease {
		t.Fatalf("itself: %v", err)
	}
	lone := one(t, 1, HardState{Term: 3}, 1)
	lone.out()
	lone.writeAll()
	if err := lone.c.TransferLeadership(0, lone.now); !isErr(err, ErrNoTransferTarget) {
		t.Fatalf("alone: %v", err)
	}
}

// TestTransferBypassesStickinessOnce verifies that the Transfer flag is honored only in the term
// directly after the leader's.
func TestTransferBypassesStickinessOnce(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		term  uint64
		grant bool
	}{{4, true}, {5, false}} {
		y := one(t, 3, HardState{Term: 3}, 1)
		y.step(Message{Type: MsgHeartbeat, From: 2, Term: 3, Round: 1})
		y.respond(0)
		y.step(Message{Type: MsgVote, From: 3, Term: tc.term, Index: 1, LogTerm: 1, Transfer: true})
		m := y.respond(MsgVoteResp)
		if len(m) != 1 || m[0].Reject == tc.grant {
			t.Fatalf("term %d: %+v", tc.term, m)
		}
	}
	// After a rejection because of its log, the candidate cannot bypass stickiness again in the
	// same term.
	y := one(t, 3, HardState{Term: 3}, 1, 2)
	y.step(Message{Type: MsgHeartbeat, From: 2, Term: 3, Round: 1})
	y.respond(0)
	y.step(Message{Type: MsgVote, From: 3, Term: 4, Index: 1, LogTerm: 1, Transfer: true})
	y.step(Message{Type: MsgVote, From: 3, Term: 4, Index: 5, LogTerm: 2, Transfer: true})
	m := y.respond(MsgVoteResp)
	if len(m) != 2 || !m[0].Reject || !m[1].Reject {
		t.Fatalf("unexpected responses %+v", m)
	}
}

// TestTransferUnrequestedIsRejectedByLeader verifies that a forged Transfer flag affects neither
// the leader nor its lease.
func TestTransferUnrequestedIsRejectedByLeader(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.lead()
	y.step(Message{Type: MsgVote, From: 3, Term: 5, Index: 9, LogTerm: 4, Transfer: true})
	if m := y.drainSent(MsgVoteResp); len(m) != 1 || !m[0].Reject || y.c.role != Leader {
		t.Fatalf("unexpected response %+v", m)
	}
}

// TestTimeoutNowOnlyFromTheLeader verifies that MsgTimeoutNow is ignored from other members and in
// other terms.
func TestTimeoutNowOnlyFromTheLeader(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.step(Message{Type: MsgHeartbeat, From: 2, Term: 3, Round: 1})
	for _, m := range []Message{{From: 3, Term: 3}, {From: 2, Term: 2}, {From: 2, Term: 4}} {
		m.Type = MsgTimeoutNow
		y.step(m)
		if y.c.role != Follower || y.c.hard.Term != 3 {
			t.Fatalf("after %+v: %+v", m, y.c.Status())
		}
	}
	y.step(Message{Type: MsgTimeoutNow, From: 2, Term: 3})
	m := y.respond(MsgVote)
	if y.c.role != Candidate || len(m) != 2 || !m[0].Transfer || m[0].Term != 4 {
		t.Fatalf("requests %+v", m)
	}
}
