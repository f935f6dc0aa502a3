package daemon

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coordd/coordd/internal/protocol/health"
	"github.com/coordd/coordd/pkg/raft"
	"github.com/coordd/coordd/pkg/raft/node"
)

// TestReadinessConditions checks which /readyz check fails for each node and disk state.
func TestReadinessConditions(t *testing.T) {
	t.Parallel()
	const room = 10 * reserveBytes
	own := raft.Incarnation{1}
	member := func(m raft.Member) raft.Configuration {
		m.ID, m.Name = 1, "n1"
		return raft.Configuration{Members: []raft.Member{m}}
	}
	well := node.Status{ID: 1, Name: "n1", Incarnation: own, Leader: 2, Ready: true, Commit: 2 * health.MaxLag, Applied: health.MaxLag, Active: member(raft.Member{Incarnation: own})}
	for name, test := range map[string]struct {
		change func(*node.Status)
		free   uint64
		check  string // the failing check; empty if all pass
		want   string
	}{
		"well":              {func(*node.Status) {}, room, "", ""},
		"just enough room":  {func(*node.Status) {}, reserveBytes, "", ""},
		"below the reserve": {func(*node.Status) {}, reserveBytes - 1, "disk", "below the reserve of 16 MiB"},
		"full":              {func(s *node.Status) { s.Full, s.Stalled = true, true }, room, "disk", "a write is waiting for disk space"},
		"stalled":           {func(s *node.Status) { s.Stalled = true }, room, "disk", "disk write is stalled"},
		"too far behind":    {func(s *node.Status) { s.Applied-- }, room, "applied", "10001 committed entries are not applied"},
		"commits stalled":   {func(s *node.Status) { s.Last, s.CommitStall = s.Commit+2, 9*time.Second }, room, "commit", "for 9s, although 2 are waiting"},
		"just started":      {func(s *node.Status) { s.Ready = false }, room, "applied", "before startup"},
		"recovering":        {func(s *node.Status) { s.Recovering = true }, room, "applied", "once acknowledged"},
		"recovering alone":  {func(s *node.Status) { s.Recovering = true }, room, "applied", "no other member can resend them"},
		"recovering with a peer": {func(s *node.Status) {
			s.Recovering = true
			s.Active.Members = append(slices.Clone(s.Active.Members), raft.Member{ID: 2})
		}, room, "applied", "waiting for the leader"},
		"waiting to bootstrap": {func(s *node.Status) {
			s.Joining = "no response from n4:8410"
			s.JoinPending = true
		}, room, "member", "n4:8410"},
		"removed": {func(s *node.Status) { s.Removed = true }, room, "member", "was removed"},
		"refused": {func(s *node.Status) { s.Leader, s.RefusedBy = 0, []string{"n2: why"} }, room, "member", "rejected by n2: why"},
		"removal in the log": {func(s *node.Status) {
			s.Leader = 0
			s.Proposed = &raft.Configuration{Members: []raft.Member{{ID: 2}}}
		}, room, "member", "n1 was removed"},
		"replaced": {func(s *node.Status) { s.Active = member(raft.Member{Former: own, Learner: true, Promote: true}) }, room, "member",
			"empty data directory and --join"},
		"catching up": {func(s *node.Status) { s.Active = member(raft.Member{Incarnation: own, Learner: true, Promote: true}) }, room, "member", "catching up"},
	} {
		st := well
		test.change(&st)
		for check, err := range map[string]error{"member": isMember(&st), "applied": hasApplied(&st), "disk": canWrite(&st, test.free), "commit": isCommitting(&st)} {
			if (err != nil) != (check == test.check) || (err != nil && !strings.Contains(err.Error(), test.want)) {
				t.Errorf("%s: check %s returned %v", name, check, err)
			}
		}
	}
}
