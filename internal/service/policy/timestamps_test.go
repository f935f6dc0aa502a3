package policy

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
)

// stampRequest is a request for timestamps.
type stampRequest struct {
	count int
	lo    int64
	index uint64
}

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
	step := s.Next(wall, reserved)
	if !step.Confirm || step.Hi <= reserved || len(step.Assigned) > 0 {
		t.Fatalf("a request leads to %+v", step)
	}
	s.Put(second) // while the round is in flight
	if step := s.Next(wall, reserved); step.Confirm || step.Hi != 0 {
		t.Errorf("a second round, or a second window: %+v", step)
	}
	s.Confirmed(true)
	if step := s.Next(wall, reserved); len(step.Assigned) > 0 || !step.Confirm {
		t.Errorf("before there is a window: %+v", step)
	}
	s.Reserved(step.Hi, 7, reserved)
	if step := s.Next(wall, step.Hi); !slices.Equal(step.Assigned, []*stampRequest{first}) || *first != (stampRequest{2, reserved, 7}) {
		t.Errorf("got step %+v and first request %+v", step, first)
	}
	if silent := s.Confirmed(false); !slices.Equal(silent, []*stampRequest{second}) {
		t.Errorf("failed round dropped %v, want the second request", silent)
	}
	s.Put(third)
	s.Next(wall, step.Hi)
	s.Confirmed(true)
	if waiting := s.Rejected(); !slices.Equal(waiting, []*stampRequest{third}) {
		t.Errorf("%v waited for the window", waiting)
	}
	s.Put(first)
	if left := s.Close(); !slices.Equal(left, []*stampRequest{first}) || s.Put(first) || s.Next(wall, 0).Hi != 0 {
		t.Errorf("left at the end: %v", left)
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
