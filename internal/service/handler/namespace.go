package handler

import (
	coorddv1 "github.com/coordd/coordd/api/coordd/v1"
	"github.com/coordd/coordd/internal/machine"
	"github.com/coordd/coordd/internal/protocol/verb"
)

func init() {
	bindRead(verb.NamespaceTotals, readTotals) // a scan if the request sets health; see Request.Class
}

func readTotals(op operation, v machine.Reader, r *coorddv1.TotalsRequest) (*coorddv1.TotalsReply, *coorddv1.Error) {
	m := Totals(v.Index(), op.totals)
	if r.Health {
		AddHealth(m, op.node, v, op.ns, op.now)
	}
	return m, nil
}

// Totals converts a namespace's counters at a log index.
func Totals(index uint64, t machine.Totals) *coorddv1.TotalsReply {
	return &coorddv1.TotalsReply{Index: index, Locks: t.Locks, Holders: t.Holds, Waiters: t.Waiters, Sessions: t.Sessions}
}

// AddHealth counts a namespace's unhealthy jobs and shard groups. The scan reads every shard lock,
// and must not run on the applier goroutine.
func AddHealth(m *coorddv1.TotalsReply, node Node, v machine.Reader, ns string, now int64) {
	m.Shards = shardTotals(node.ShardGroups(v, ns, now))
	wall, _ := node.WallClock()
	if p := v.UnhealthyJobs(ns, wall.UnixNano()); p.Any > 0 {
		m.Jobs = &coorddv1.JobTotals{Failing: p.Failing, Overdue: p.Overdue, Missed: p.MissedRuns, Unhealthy: p.Any}
	}
}
