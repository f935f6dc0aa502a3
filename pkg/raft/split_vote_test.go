package raft

import (
	"testing"
	"time"
)

// splitVote crashes leader 1, and makes all other members campaign for the same term.
func splitVote(nw *network) {
	nw.crash(1)
	for _, h := range nw.hosts[1:] {
		h.c.beginInput(nw.now)
		h.c.campaign(true)
		h.c.finishInput()
	}
	nw.settle()
}

func TestFirstCandidateRetriesSplitVoteEarly(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		nw, _ := newNetworkWithLeader(t, size, withTimeouts(time.Second))
		term := nw.core(1).hard.Term
		nw.drop = func(Message) bool { return true }
		nw.advance(time.Second - time.Millisecond) // the promises to the leader nearly expire
		nw.heal()
		splitVote(nw)
		for _, h := range nw.hosts[2:] {
			if wait := h.c.election.campaignAt() - nw.now; wait < time.Second {
				t.Errorf("%d members: member %d retries after %v; want at least 1s", size, h.id, wait)
			}
		}
		nw.advance(splitTimeout - time.Millisecond)
		if leader := nw.leader(); leader != nil {
			t.Fatalf("%d members: member %d leads before the retry; want a split vote", size, leader.id)
		}
		nw.advance(2 * time.Millisecond)
		if c := nw.core(2); c.role != Leader || c.hard.Term != term+2 {
			t.Errorf("%d members: member 2 is %v in term %d after %v; want the leader of term %d", size, c.role, c.hard.Term, splitTimeout, term+2)
		}
	}
}
