package policy

import (
	"slices"
	"testing"

	"github.com/coordd/coordd/pkg/raft"
)

func TestHandoversTakeTurns(t *testing.T) {
	t.Parallel()
	members := []raft.Member{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}}
	for _, tc := range []struct{ behind, want []raft.MemberID }{
		{nil, []raft.MemberID{2, 3, 4, 2, 3}},
		{[]raft.MemberID{2}, []raft.MemberID{3, 4, 3}},
		{[]raft.MemberID{2, 3, 4}, []raft.MemberID{2, 3, 4, 2}},
	} {
		var attempts Attempts
		var got []raft.MemberID
		for range tc.want {
			order := attempts.Order(members, func(id raft.MemberID) bool { return !slices.Contains(tc.behind, id) })
			to := Successor(order, 1, func(*raft.Member) bool { return true })
			attempts.Add(to)
			got = append(got, to)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("with %v behind, the handovers go to %v; want %v", tc.behind, got, tc.want)
		}
	}
}
