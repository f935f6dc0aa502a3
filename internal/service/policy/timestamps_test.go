package policy

import (
	"slices"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/admit/backlog"
	"github.com/coordd/coordd/pkg/idgen"
	"github.com/coordd/coordd/pkg/raft"
)

// stampRequest is a request for timestamps.
type stampRequest struct {
	count int
	lo    int64
	index uint64
	cost  backlog.Cost
}

func (a *stampRequest) Cost() *backlog.Cost            { return &a.cost }
func (a *stampRequest) Stamps() int                    { return a.count }
func (a *stampRequest) Stamped(lo int64, index uint64) { a.lo, a.index = lo, index }

// A timestamp requires a heartbeat round that started after its request arrived, and a window
// reserved by this leadership.
func TestTimestampsRequireQuorumRoundAndWindow(t *testing.T) {
	t.Parallel()
	const wall, reserved = 1000, 5000 // an earlier leader may have issued all reserved timestamps
	var s Stamps[*stampRequest]
	first, second, third := &stampRequest{count: 2}, &stampRequest{count: 1}, &stampRequest{count: 1}
	s.Put(first)
	step := s.Next(0, wall, reserved)
	if !step.Confirm || step.Hi <= reserved || len(step.Assigned) > 0 {
		t.Fatalf("a request leads to %+v", step)
	}
	s.Put(second) // while the round is in flight
	if step := s.Next(0, wall, reserved); step.Confirm || step.Hi != 0 {
		t.Errorf("a second round, or a second window: %+v", step)
	}
	s.Confirmed(true)
	if step := s.Next(0, wall, reserved); len(step.Assigned) > 0 || !step.Confirm {
		t.Errorf("before there is a window: %+v", step)
	}
	s.Reserved(step.Hi, 7, reserved)
	if step := s.Next(0, wall, step.Hi); !slices.Equal(step.Assigned, []*stampRequest{first}) || *first != (stampRequest{count: 2, lo: reserved, index: 7}) {
		t.Errorf("got step %+v and first request %+v", step, first)
	}
	if silent := s.Confirmed(false); !slices.Equal(silent, []*stampRequest{second}) {
		t.Errorf("failed round dropped %v, want the second request", silent)
	}
	s.Put(third)
	s.Next(0, wall, step.Hi)
	s.Confirmed(true)
	if waiting := s.Rejected(); !slices.Equal(waiting, []*stampRequest{third}) {
		t.Errorf("%v waited for the window", waiting)
	}
	s.Put(first)
	if left := s.Close(); !slices.Equal(left, []*stampRequest{first}) || s.Put(first) || s.Next(0, wall, 0).Hi != 0 {
		t.Errorf("left at the end: %v", left)
	}
}

// One tenant always has 500 requests for a million timestamps pending. Leaders change, and their
// clock is set back once.
func TestTimestampFloodNeitherFailsNorDelaysOthers(t *testing.T) {
	t.Parallel()
	const step, pending = int64(time.Millisecond), 500
	var (
		s        Stamps[*stampRequest]
		state    idgen.Stamps
		clock    idgen.Clock
		other    *stampRequest
		flooding int
		sent     int64
		last     int64
	)
	at := idgen.Moment{Wall: time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano()}
	for ; at.Now < int64(5*time.Minute); at.Now, at.Wall = at.Now+step, at.Wall+step {
		if at.Now%int64(10*time.Second) == 0 {
			s, flooding, other = Stamps[*stampRequest]{}, 0, nil
		}
		if at.Now == int64(95*time.Second) {
			at.Wall -= int64(20 * time.Second)
		}
		for ; flooding < pending; flooding++ {
			s.Put(&stampRequest{count: 1_000_000, cost: backlog.Cost{Tenant: "flood"}})
		}
		if other == nil {
			other, sent = &stampRequest{count: 1, cost: backlog.Cost{Tenant: "other"}}, at.Now
			s.Put(other)
		}
		next := s.Next(time.Duration(at.Now), at.Wall, state.Hi)
		if next.Confirm {
			s.Confirmed(true)
		}
		if before := state.Hi; next.Hi != 0 {
			if err := state.Reserve(next.Hi, &clock, at); err != nil {
				t.Fatalf("Reserve failed after %s: %v; want a window", time.Duration(at.Now), err)
			}
			s.Reserved(next.Hi, 1, before)
		}
		for _, c := range next.Assigned {
			if c.lo < last {
				t.Fatalf("Next assigned %d, want at least %d", c.lo, last)
			}
			last = c.lo + int64(c.count)
			if c == other {
				other = nil
			} else {
				flooding--
			}
		}
		if waited := time.Duration(at.Now - sent); other != nil && waited > 20*time.Millisecond {
			t.Fatalf("the other tenant has waited for %s, want at most 20ms", waited)
		}
	}
}

func TestProbeTargetsAndLeaderEligibility(t *testing.T) {
	t.Parallel()
	members := []raft.Member{{ID: 1}, {ID: 2, Standby: true}, {ID: 3, Learner: true}, {ID: 4}, {ID: 5}}
	for self, want := range map[raft.MemberID]int{1: 2, 3: 3} { // a quorum of four voters is three
		others, need := Probed(members, self)
		if need != want || slices.ContainsFunc(others, func(m raft.Member) bool { return m.ID == self || m.Learner }) {
			t.Errorf("member %d probes %v and needs %d responses, want %d", self, others, need, want)
		}
	}
	if others, _ := Probed(members[:1], 1); len(others) > 0 {
		t.Errorf("alone it probes %v", others)
	}
	for _, c := range []struct {
		healthy []raft.MemberID
		want    raft.MemberID
	}{{nil, 0}, {[]raft.MemberID{1, 2, 3, 5}, 5}, {[]raft.MemberID{4, 5}, 4}} {
		if got := Successor(members, 1, func(m *raft.Member) bool { return slices.Contains(c.healthy, m.ID) }); got != c.want {
			t.Errorf("where %v are healthy, %d is to lead, want %d", c.healthy, got, c.want)
		}
	}
}
