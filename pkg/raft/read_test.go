package raft

import (
	"errors"
	"reflect"
	"testing"
	"time"
)

func isErr(err, target error) bool { return errors.Is(err, target) }

// TestReadIndexOnLeaderAndFollower verifies that the read index covers all committed entries on
// both the leader and followers.
func TestReadIndexOnLeaderAndFollower(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	i := nw.propose(l, "x")
	nw.settle()
	for _, h := range nw.hosts {
		h.c.ReadIndex(7, nw.now)
		nw.settle()
		if len(h.reads) != 1 || h.reads[0] != (ReadState{ID: 7, Index: i}) {
			t.Fatalf("member %d: %+v", h.id, h.reads)
		}
		if len(h.applied) < int(i) {
			t.Fatalf("member %d must wait for a heartbeat before it can serve the read", h.id)
		}
	}
}

// TestReadsUseOnlyLaterRounds verifies that a round sent before a read arrived does not confirm
// that read.
func TestReadsUseOnlyLaterRounds(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.lead()
	y.ack(2, 2)
	y.advance(80 * time.Millisecond)
	before := y.drainSent(MsgHeartbeat)[0].Round
	y.c.ReadIndex(1, y.now)
	y.out()
	after := y.drainSent(MsgHeartbeat)[0].Round
	y.c.ReadIndex(2, y.now) // arrived after that round was sent
	y.out()
	ack := func(round uint64) {
		y.promise(2, round, 1)
	}
	ack(before)
	if len(y.reads) > 0 || after <= before {
		t.Fatalf("read confirmed by an earlier round: %+v", y.reads)
	}
	ack(after)
	if len(y.reads) != 1 || y.reads[0].ID != 1 {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
	ack(after)
	if len(y.reads) != 1 {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
	ack(y.drainSent(MsgHeartbeat)[0].Round)
	if len(y.reads) != 2 {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
}

// TestReadsWaitForFirstCommitOfTerm verifies that a read waits for the term's first commit instead
// of failing, and that its index covers all earlier commits.
func TestReadsWaitForFirstCommitOfTerm(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1, 2)
	y.lead()
	y.c.ReadIndex(1, y.now)
	y.step(Message{Type: MsgReadIndex, From: 3, Term: 4, Round: 8})
	y.step(Message{Type: MsgReadIndex, From: 3, Term: 4, Round: 8}) // duplicate request
	y.promise(2, y.c.lead.rounds.last, 0)
	y.advance(80 * time.Millisecond) // a round is sent meanwhile
	y.promise(2, y.c.lead.rounds.last, 0)
	if len(y.reads) > 0 {
		t.Fatalf("read completed before the first commit of the term: %+v", y.reads)
	}
	y.ack(2, 3)
	y.promise(2, y.c.lead.rounds.last, 0)
	if len(y.reads) != 1 || y.reads[0] != (ReadState{ID: 1, Index: 3}) {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
	if m := y.drainSent(MsgReadIndexResp); len(m) != 1 || m[0].Index != 3 || m[0].Round != 8 || m[0].To != 3 {
		t.Fatalf("unexpected responses %+v", m)
	}
}

// TestReadsFailOnDeposedLeader verifies that pending reads fail when the leader steps down.
func TestReadsFailOnDeposedLeader(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3)
	nw.isolate(1)
	l.c.ReadIndex(1, nw.now)
	nw.advance(time.Second)
	if len(l.reads) != 1 || l.reads[0].Err != ErrLeadershipLost {
		t.Fatalf("unexpected reads %+v", l.reads)
	}
	l.c.ReadIndex(2, nw.now)
	nw.settle()
	if len(l.reads) != 2 || l.reads[1].Err != ErrNotLeader {
		t.Fatalf("unexpected reads %+v", l.reads)
	}
}

// TestReadsBlockOnStaleLeaderWithoutCheckQuorum verifies that reads on a stale leader stay pending
// while another member is the leader.
func TestReadsBlockOnStaleLeaderWithoutCheckQuorum(t *testing.T) {
	t.Parallel()
	nw, l := newNetworkWithLeader(t, 3, func(c *Config) { c.CheckQuorum = false })
	nw.isolate(1)
	nw.advance(time.Second)
	other := nw.leader()
	i := nw.propose(other, "x")
	nw.settle()
	l.c.ReadIndex(1, nw.now)
	nw.advance(time.Second)
	if l.c.role != Leader || other == l || len(l.reads) > 0 {
		t.Fatalf("stale leader completed reads %+v", l.reads)
	}
	nw.heal()
	nw.advance(time.Second)
	if len(l.reads) != 1 || l.reads[0].Err != ErrLeadershipLost {
		t.Fatalf("unexpected reads %+v", l.reads)
	}
	l.c.ReadIndex(2, nw.now)
	nw.settle()
	if len(l.reads) != 2 || l.reads[1].Err != nil || l.reads[1].Index < i {
		t.Fatalf("unexpected reads %+v", l.reads)
	}
}

// TestReadForwardingSurvivesLoss verifies that a follower retries lost requests and completes each
// read once.
func TestReadForwardingSurvivesLoss(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3)
	nw.elect(1)
	h := nw.host(2)
	lost := 0
	nw.drop = func(m Message) bool {
		if (m.Type == MsgReadIndex || m.Type == MsgReadIndexResp) && lost < 4 {
			lost++
			return true
		}
		return false
	}
	for id := range uint64(5) {
		h.c.ReadIndex(id, nw.now)
		nw.settle()
	}
	nw.advance(time.Second)
	if len(h.reads) != 5 || lost != 4 {
		t.Fatalf("%d reads completed after %d lost messages", len(h.reads), lost)
	}
	for i, r := range h.reads {
		if r.ID != uint64(i) || r.Err != nil {
			t.Fatalf("unexpected reads %+v", h.reads)
		}
	}
}

// TestReadIgnoresResponsesFromBeforeRestart verifies that a follower's request numbers start at a
// random value.
func TestReadIgnoresResponsesFromBeforeRestart(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.step(Message{Type: MsgHeartbeat, From: 2, Term: 3, Round: 1})
	y.c.ReadIndex(1, y.now)
	y.out()
	req := y.drainSent(MsgReadIndex)
	if len(req) != 1 || req[0].Round < 1000 {
		t.Fatalf("request %+v", req)
	}
	y.step(Message{Type: MsgReadIndexResp, From: 2, Term: 3, Round: 1, Index: 1})
	if len(y.reads) > 0 {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
	y.step(Message{Type: MsgReadIndexResp, From: 2, Term: 3, Round: req[0].Round, Index: 1})
	if len(y.reads) != 1 {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
}

// TestReadRejectionReachesFollower verifies that a follower's reads fail when the leader rejects
// the request or the leader changes.
func TestReadRejectionReachesFollower(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.step(Message{Type: MsgHeartbeat, From: 2, Term: 3, Round: 1})
	y.c.ReadIndex(1, y.now)
	y.out()
	round := y.drainSent(MsgReadIndex)[0].Round
	y.step(Message{Type: MsgReadIndexResp, From: 3, Term: 3, Round: round, Index: 1}) // not the leader
	y.step(Message{Type: MsgReadIndexResp, From: 2, Term: 3, Round: round, Reject: true})
	if len(y.reads) != 1 || y.reads[0].Err != ErrNotLeader {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
	y.c.ReadIndex(2, y.now)
	y.out()
	y.c.ReadIndex(3, y.now)
	y.step(Message{Type: MsgHeartbeat, From: 3, Term: 4, Round: 1})
	if len(y.reads) != 3 || y.reads[1].Err != ErrLeadershipLost || y.reads[2].Err != ErrLeadershipLost {
		t.Fatalf("unexpected reads %+v", y.reads)
	}
	z := one(t, 3, HardState{Term: 3}, 1)
	z.step(Message{Type: MsgReadIndex, From: 2, Term: 3, Round: 5})
	if m := z.drainSent(MsgReadIndexResp); len(m) != 1 || !m[0].Reject || m[0].Round != 5 {
		t.Fatalf("follower responded to a read request with %+v", m)
	}
}

// TestLeaseCountsFromTheSend verifies that a promise is divided by the drift bound and counted from
// the round's send time.
func TestLeaseCountsFromTheSend(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.lead()
	respond := func(promise time.Duration) {
		y.promise(2, y.c.lead.rounds.last, promise)
	}
	sent := y.now
	y.advance(20 * time.Millisecond) // network delay
	respond(120 * time.Millisecond)
	if _, ok := y.c.Lease(y.now); ok {
		t.Fatal("lease is valid before the first commit of the term")
	}
	y.ack(2, 2)
	until, ok := y.c.Lease(y.now)
	if want := sent + 100*time.Millisecond; !ok || until < want-time.Microsecond || until > want {
		t.Fatalf("lease until %v, want %v", until-sent, want-sent)
	}
	if _, ok := y.c.Lease(sent + 100*time.Millisecond); ok {
		t.Fatal("lease did not expire")
	}
	// A shorter promise in a later round does not shorten the lease, but a longer one extends it.
	y.advance(60 * time.Millisecond)
	respond(1)
	if u, _ := y.c.Lease(y.now); u != until {
		t.Fatalf("lease until %v, was %v", u, until)
	}
}

// TestLeaseIsTheShortestOfAMajority verifies that the lease requires promises from a quorum,
// including the leader.
func TestLeaseIsTheShortestOfAMajority(t *testing.T) {
	t.Parallel()
	y := one(t, 5, HardState{Term: 3}, 1)
	y.lead()
	promises := map[MemberID]time.Duration{2: 300 * time.Millisecond, 3: 150 * time.Millisecond, 4: 50 * time.Millisecond}
	sent := y.now
	for _, id := range []MemberID{2, 3, 4} {
		y.ack(id, 2)
		y.promise(id, 1, promises[id])
		until, ok := y.c.Lease(y.now)
		switch id {
		case 2:
			if ok {
				t.Fatal("lease is valid with two of five promises")
			}
		default: // member 3 has the shortest promise of 1, 2 and 3, unless the leader does
			own := float64(DefaultElectionTimeoutMin)
			if want := sent + time.Duration(own/DefaultDriftBound); !ok || until != want {
				t.Fatalf("after %d: lease until %v, want %v", id, until-sent, want-sent)
			}
		}
	}
}

// TestLeaseCountsOnlyCurrentVoters checks that neither a learner nor a leader that is removing
// itself contributes to the quorum of promises.
func TestLeaseCountsOnlyCurrentVoters(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*Configuration){
		"learner":        func(c *Configuration) { c.Members[1].Learner = true },
		"leaving leader": func(c *Configuration) { c.Members = c.Members[1:] },
	} {
		nw, l := newNetworkWithLeader(t, 3)
		nw.drop = func(m Message) bool { return m.To == 3 || m.From == 3 }
		nw.advance(time.Second)
		if _, ok := l.c.Lease(nw.now); !ok {
			t.Fatalf("%s: no lease with the promise of member 2", name)
		}
		nw.change(l, change)
		nw.settle()
		if _, ok := l.c.Lease(nw.now); ok || l.c.role != Leader {
			t.Errorf("%s: lease %v as %v, want a leader without a lease", name, ok, l.c.role)
		}
	}
}

// Promises requested before a suspend do not count, even if they arrive after it.
func TestLeaseDoesNotSurviveSuspend(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.lead()
	respond := func() {
		y.promise(2, y.c.lead.rounds.last, DefaultElectionTimeoutMin)
	}
	respond()
	y.ack(2, 2)
	if _, ok := y.c.Lease(y.now); !ok {
		t.Fatal("no lease before the suspend")
	}
	y.c.Slept()
	if _, ok := y.c.Lease(y.now); ok {
		t.Error("lease is still valid")
	}
	respond()
	if _, ok := y.c.Lease(y.now); ok {
		t.Error("response to a round from before the suspend renewed the lease")
	}
	last := y.c.lead.rounds.last
	for y.c.lead.rounds.last == last {
		y.advance(time.Millisecond)
	}
	respond()
	if _, ok := y.c.Lease(y.now); !ok {
		t.Error("no lease after the next round")
	}
}

// TestLeaseEndsBeforeTheNextLeader isolates a leader and verifies that its lease never overlaps
// with another leader. All members share one clock; the simulator tests clock drift.
func TestLeaseEndsBeforeTheNextLeader(t *testing.T) {
	t.Parallel()
	for seed := range uint64(50) {
		nw, l := newNetworkWithLeader(t, 3)
		nw.advance(time.Duration(seed) * 7 * time.Millisecond)
		nw.isolate(1)
		other := func() bool { return nw.core(2).role == Leader || nw.core(3).role == Leader }
		for range 10_000 {
			nw.advance(100 * time.Microsecond)
			if other() {
				break
			}
		}
		if _, ok := l.c.Lease(nw.now); !other() || ok {
			t.Fatalf("seed %d: another leader: %v, and the lease is valid: %v", seed, other(), ok)
		}
	}
}

// TestElectionTimeoutRollingChange checks rule 18 with mixed settings: the leader has an election
// timeout of 300 ms, and the followers promise only 150 ms.
func TestElectionTimeoutRollingChange(t *testing.T) {
	t.Parallel()
	nw := newNetwork(t, 3, func(c *Config) {
		if c.ID == 1 {
			c.ElectionTimeoutMin, c.ElectionTimeoutMax, c.HeartbeatThreshold = 300*time.Millisecond, 600*time.Millisecond, 0.2
		}
	})
	l := nw.host(1)
	must(t, nw.elect(2).c.TransferLeadership(1, nw.now))
	nw.advance(time.Second)
	until, ok := l.c.Lease(nw.now)
	if left := until - nw.now; !ok || left > 137*time.Millisecond {
		t.Fatalf("lease of %v, but followers wait 150 ms", left)
	}
}

// TestReadsOnFollowerShareOneRequest submits 100 reads while a request is in flight. None of them
// may use that request's response, and all must share the next request.
func TestReadsOnFollowerShareOneRequest(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 3}, 1)
	y.step(Message{Type: MsgHeartbeat, From: 2, Term: 3, Round: 1})
	for id := range uint64(101) {
		y.c.ReadIndex(id, y.now)
		y.out()
	}
	for _, want := range []struct {
		index uint64
		reads int
	}{{5, 1}, {9, 100}} {
		requested := y.drainSent(MsgReadIndex)
		if len(requested) != 1 {
			t.Fatalf("%d requests in flight, want 1", len(requested))
		}
		y.reads = nil
		for range 2 { // a duplicate response must not complete the next request
			y.step(Message{Type: MsgReadIndexResp, From: 2, Term: 3, Round: requested[0].Round, Index: want.index})
		}
		if len(y.reads) != want.reads {
			t.Fatalf("%d reads completed with index %d, want %d", len(y.reads), want.index, want.reads)
		}
		for _, r := range y.reads {
			if r.Index != want.index || r.Err != nil {
				t.Fatalf("%+v, want index %d", r, want.index)
			}
		}
	}
	if requested := y.drainSent(MsgReadIndex); len(requested) > 0 {
		t.Fatalf("requests sent without pending reads: %+v", requested)
	}
}

// TestReadOnFollowerOfStaleLeaderGetsNoIndex partitions the leader and one follower from the other
// three members, which elect a new leader.
func TestReadOnFollowerOfStaleLeaderGetsNoIndex(t *testing.T) {
	t.Parallel()
	nw, old := newNetworkWithLeader(t, 5, func(c *Config) { c.CheckQuorum = false })
	nw.drop = func(m Message) bool { return (m.From <= 2) != (m.To <= 2) }
	nw.advance(2 * time.Second)
	nw.propose(nw.leader(), "x")
	nw.settle()
	h := nw.host(2)
	if nw.leader() == old || h.c.leader != old.id {
		t.Fatalf("%d leads, and 2 follows %d", nw.leader().id, h.c.leader)
	}
	h.c.ReadIndex(1, nw.now)
	nw.advance(time.Second)
	if len(h.reads) > 0 {
		t.Fatalf("read completed in the minority partition: %+v", h.reads)
	}
}

// TestRejectionOfEarlierTermConfirmsNothing covers a member that leads two terms. Both terms use
// the same session and round numbers, and the rejection of a late request has the newer term.
func TestRejectionOfEarlierTermConfirmsNothing(t *testing.T) {
	t.Parallel()
	for _, response := range []MessageType{MsgHeartbeatResp, MsgAppendResp} {
		y := one(t, 3, HardState{Term: 3}, 1)
		y.lead()
		y.ack(2, 2)
		y.c.ReadIndex(1, y.now)
		y.advance(time.Millisecond)
		p := y.c.peer(2)
		before := p.pr
		// Members up to release 0.5.0 echo the session.
		y.step(Message{Type: response, From: 2, Term: y.c.hard.Term, Reject: true, Session: p.pr.Session, Round: y.c.lead.rounds.last})
		if len(y.reads) > 0 {
			t.Errorf("a rejecting %v completed the reads %+v, want none", response, y.reads)
		}
		if !reflect.DeepEqual(p.pr, before) {
			t.Errorf("a rejecting %v changed the peer's progress to %+v, want %+v", response, p.pr, before)
		}
	}
}

// TestRejectionOfEarlierTermHasNoSession verifies the rule that protects a leader of release 0.5.0,
// which only compares the session.
func TestRejectionOfEarlierTermHasNoSession(t *testing.T) {
	t.Parallel()
	y := one(t, 3, HardState{Term: 9}, 1)
	y.step(Message{Type: MsgHeartbeat, From: 2, Term: 8, Session: 1, Round: 3})
	if sent := y.drainSent(MsgHeartbeatResp); len(sent) != 1 || sent[0].Session != 0 {
		t.Errorf("a heartbeat of an earlier term got the responses %+v, want one without a session", sent)
	}
}
