package raft

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

const defaultStall = stallElections * DefaultElectionTimeoutMax

func withTimeouts(shortest time.Duration) option {
	return func(c *Config) { c.ElectionTimeoutMin, c.ElectionTimeoutMax = shortest, 2*shortest }
}

// dropEntries drops the appends with entries that the given members send, as a wrong MTU would.
func (nw *network) dropEntries(from ...MemberID) {
	nw.drop = func(m Message) bool { return len(m.Entries) > 0 && slices.Contains(from, m.From) }
}

// advanceWithSlowDisks advances time until done returns true, for at most d. Each write of the given
// members takes latency, and covers the batches that were waiting when it began.
func (nw *network) advanceWithSlowDisks(d, latency time.Duration, ids []MemberID, done func() bool) bool {
	type write struct {
		batches int
		doneAt  time.Duration
	}
	writes := map[MemberID]write{}
	for _, id := range ids {
		nw.host(id).manual = true
	}
	for end := nw.now + d; nw.now < end && !done(); nw.advance(5 * time.Millisecond) {
		for _, id := range ids {
			h := nw.host(id)
			if w := writes[id]; w.batches > 0 && nw.now < w.doneAt {
				continue
			}
			for range writes[id].batches {
				nw.write(h)
			}
			writes[id] = write{len(h.batches), nw.now + latency}
		}
	}
	return done()
}

func TestStalledLeaderYields(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		for shortest, stall := range map[time.Duration]time.Duration{
			DefaultElectionTimeoutMin: defaultStall, time.Second: maxStallTimeout, 3 * time.Second: 6 * time.Second,
		} {
			t.Run(fmt.Sprint(size, "/", shortest), func(t *testing.T) {
				nw, old := newNetworkWithLeader(t, size, withTimeouts(shortest))
				nw.advance(time.Minute)
				nw.dropEntries(1)
				nw.propose(old, "large")
				nw.advance(stall - time.Millisecond)
				if old.c.role != Leader {
					t.Fatalf("member 1 is %v before the stall timeout of %v; want leader", old.c.role, stall)
				}
				nw.advance(2 * time.Millisecond)
				if next := nw.leader(); next == nil || next == old || !next.c.ready() {
					t.Fatalf("member 1 has status %+v after %v; want another member to lead and commit", old.c.Status(), stall)
				}
			})
		}
	}
}

func TestReadsDoNotPostponeTheStallCheck(t *testing.T) {
	t.Parallel()
	nw, leader := newNetworkWithLeader(t, 3)
	nw.dropEntries(1)
	nw.propose(leader, "large")
	leader.c.peer(2).advancedAt = nw.now + time.Millisecond // the first check finds recent progress
	for end := nw.now + 2*defaultStall; nw.now < end && leader.c.role == Leader; nw.now += 10 * time.Millisecond {
		leader.c.ReadIndex(1, nw.now)
		nw.settle()
		if leader.c.NextTick() <= nw.now {
			leader.c.Tick(nw.now)
		}
	}
	if leader.c.role == Leader {
		t.Fatalf("member 1 still leads after a stall of %v; want a follower", 2*defaultStall)
	}
}

func TestYieldingLeaderLetsOthersCampaignFirst(t *testing.T) {
	t.Parallel()
	nw, old := newNetworkWithLeader(t, 3)
	old.shortestTimeout = true
	nw.host(2).longestTimeout, nw.host(3).longestTimeout = true, true
	nw.drop = func(m Message) bool { return m.From == 1 && (len(m.Entries) > 0 || m.Type == MsgTimeoutNow) }
	nw.propose(old, "large")
	nw.advanceUntil(2*defaultStall, func() bool { return old.c.role != Leader })
	nw.core(2).election.at -= time.Millisecond // prevents a split vote
	nw.advanceUntil(time.Second, func() bool { return nw.leader() != nil })
	if next := nw.leader(); next == nil || next == old {
		t.Fatalf("member 1 has status %+v after it yielded; want another member to lead", old.c.Status())
	}
}

func TestStalledLeaderStaysWithoutCheckQuorum(t *testing.T) {
	t.Parallel()
	nw, leader := newNetworkWithLeader(t, 3, func(c *Config) { c.CheckQuorum = false })
	nw.dropEntries(1)
	nw.propose(leader, "large")
	nw.advance(4 * defaultStall)
	if leader.c.role != Leader {
		t.Fatalf("member 1 is %v without CheckQuorum; want leader", leader.c.role)
	}
}

func TestSlowDisksDoNotDeposeTheLeader(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		size    int
		slow    []MemberID
		crashed MemberID
	}{
		"all disks":               {size: 3, slow: []MemberID{1, 2, 3}},
		"all followers":           {size: 3, slow: []MemberID{2, 3}},
		"the only follower":       {size: 3, slow: []MemberID{2}, crashed: 3},
		"three of five members":   {size: 5, slow: []MemberID{3, 4, 5}},
		"two of the running four": {size: 5, slow: []MemberID{3, 4}, crashed: 5},
	} {
		nw, leader := newNetworkWithLeader(t, tc.size)
		nw.advance(time.Second)
		if tc.crashed != 0 {
			nw.crash(tc.crashed)
		}
		term := leader.c.hard.Term
		index := nw.propose(leader, "x")
		committed := nw.advanceWithSlowDisks(time.Minute, 4*defaultStall, tc.slow, func() bool { return leader.c.log.commit >= index })
		if !committed || leader.c.role != Leader || leader.c.hard.Term != term {
			t.Errorf("%s: member 1 has status %+v; want a commit by the leader of term %d", name, leader.c.Status(), term)
		}
	}
}

func TestCatchUpDoesNotDeposeTheLeader(t *testing.T) {
	t.Parallel()
	nw, leader := newNetworkWithLeader(t, 3, func(c *Config) { c.MaxMessageBytes, c.MaxInflightBytes = 1000, 1000 })
	nw.crash(3)
	for range 40 {
		nw.propose(leader, string(make([]byte, 800)))
	}
	nw.settle()
	nw.crash(2)
	nw.start(nw.host(3))
	var nextAt time.Duration
	nw.drop = func(m Message) bool { // the link carries ten entries per second
		if len(m.Entries) == 0 || m.To != 3 {
			return false
		}
		if nw.now < nextAt {
			return true
		}
		nextAt = nw.now + 100*time.Millisecond
		return false
	}
	began, term := nw.now, leader.c.hard.Term
	index := nw.propose(leader, "x")
	nw.advanceUntil(time.Minute, func() bool { return leader.c.log.commit >= index })
	if took := nw.now - began; took < 2*defaultStall || leader.c.log.commit < index || leader.c.hard.Term != term {
		t.Fatalf("member 1 has status %+v after %v; want a commit in term %d after more than %v", leader.c.Status(), took, term, 2*defaultStall)
	}
}

func TestStallTimeoutGrowsWhileNoLeaderCommits(t *testing.T) {
	t.Parallel()
	nw, leader := newNetworkWithLeader(t, 3)
	nw.dropEntries(1, 2, 3)
	nw.propose(leader, "large")
	nw.advance(time.Minute)
	term := nw.core(1).hard.Term
	nw.advance(time.Minute)
	if terms := nw.core(1).hard.Term - term; terms > 14 {
		t.Errorf("%d terms began in the second minute of the stall; want at most 14", terms)
	}
	nw.heal()
	nw.advance(stallBackoffWindow + 10*time.Second)
	for _, h := range nw.hosts {
		if timeout := h.c.stallTimeout(); timeout != defaultStall {
			t.Errorf("member %d has a stall timeout of %v after a healthy minute; want %v", h.id, timeout, defaultStall)
		}
	}
}

func TestElectionsBackOffUntilVotesAreDurable(t *testing.T) {
	t.Parallel()
	for _, latency := range []time.Duration{200 * time.Millisecond, 500 * time.Millisecond, time.Second} {
		nw, _ := newNetworkWithLeader(t, 3)
		nw.advance(time.Second)
		nw.crash(1)
		if !nw.advanceWithSlowDisks(20*time.Second, latency, []MemberID{2, 3}, func() bool { return nw.leader() != nil && nw.leader().c.ready() }) {
			t.Fatalf("writes of %v: no leader commits after 20 s; member 2 has status %+v", latency, nw.core(2).Status())
		}
		for _, id := range []MemberID{2, 3} {
			if c := nw.core(id); c.role == Follower && c.election.timeout > DefaultElectionTimeoutMax {
				t.Errorf("writes of %v: follower %d has a timeout of %v; want at most %v", latency, id, c.election.timeout, DefaultElectionTimeoutMax)
			}
		}
	}
}

func TestCandidateTimerRestartsWhenVoteIsDurable(t *testing.T) {
	t.Parallel()
	nw, _ := newNetworkWithLeader(t, 3)
	candidate := nw.host(2)
	candidate.manual = true
	nw.drop = func(m Message) bool { return m.Type == MsgVote }
	must(t, nw.core(1).TransferLeadership(2, nw.now))
	nw.settle()
	nw.advance(DefaultElectionTimeoutMin / 2)
	nw.write(candidate)
	c := candidate.c
	if left := c.election.campaignAt() - nw.now; c.role != Candidate || left != c.election.timeout {
		t.Fatalf("member 2 is %v with %v left when its vote is durable; want a candidate with %v", c.role, left, c.election.timeout)
	}
}
