package machine

import (
	"github.com/tidwall/btree"

	"github.com/coordd/coordd/internal/base/fair"
	"github.com/coordd/coordd/pkg/idgen"
)

// This file divides the cluster-wide limits among the namespaces. At such a limit, a namespace below
// its fair share is still admitted, and the cluster is overdrawn. Nothing is evicted.

// overdrawn returns the most that the fair shares let the cluster hold, given its limit.
func overdrawn(limit int) int { return fair.Overdraft * limit }

// clusterRoom returns how much a namespace may add under a limit of the cluster.
func (s *state) clusterRoom(limit, total, used, namespaces int) int {
	if !s.finished050() {
		return max(limit-total, 0)
	}
	return fair.Room(limit, total, used, namespaces)
}

// clusterLacks reports whether a limit of the cluster rejects n more objects of a namespace. used
// selects the namespace's part of total.
func (m *Machine) clusterLacks(ns string, limit, total, n int, used func(*space) int) bool {
	return total+n > limit && n > m.shareRoom(ns, limit, total, used)
}

// shareRoom divides a limit among all namespaces that have state.
func (m *Machine) shareRoom(ns string, limit, total int, used func(*space) int) int {
	if sp, ok := m.spaces[ns]; ok {
		return m.clusterRoom(limit, total, used(sp), len(m.spaces))
	}
	return m.clusterRoom(limit, total, 0, len(m.spaces)+1)
}

// countedRoom divides a limit among the namespaces that have an entry in counts.
func (s *state) countedRoom(ns string, limit, total int, counts *btree.Map[string, int]) int {
	if used, ok := counts.Get(ns); ok {
		return s.clusterRoom(limit, total, used, counts.Len())
	}
	return s.clusterRoom(limit, total, 0, counts.Len()+1)
}

func (m *Machine) clusterLacksSession(ns string) bool {
	return m.clusterLacks(ns, MaxSessions, m.sessions.Len(), 1, func(sp *space) int { return sp.sessions })
}

func (m *Machine) clusterLacksTickets(ns string, n int) bool {
	return m.clusterLacks(ns, MaxTickets, m.places(), n, func(sp *space) int { return sp.holds + sp.waiters })
}

func (m *Machine) clusterLacksResult(ns string) bool {
	return m.clusterLacks(ns, MaxRemembered, m.remembered(), 1, func(sp *space) int { return sp.remembered })
}

func (m *Machine) clusterLacksSpent(ns string) bool {
	return m.clusterLacks(ns, MaxSpent, m.spentIDs.Len(), 1, func(sp *space) int { return sp.spent })
}

func (m *Machine) clusterLacksSequence(ns string) bool {
	return m.clusterLacks(ns, MaxSequences, m.seqs.Len(), 1, func(sp *space) int { return sp.seqs })
}

func (m *Machine) clusterLacksPool(ns string) bool {
	return m.clusterLacks(ns, MaxPools, m.pools.Len(), 1, func(sp *space) int { return sp.pools })
}

func (m *Machine) clusterLacksNumber(ns string) bool {
	reserved, returned := m.seqs.OpenNumbers()
	return m.clusterLacks(ns, idgen.MaxOpenOfCluster, reserved+returned, 1, func(sp *space) int { return sp.numbers })
}

// clusterLacksMark reports whether the cluster's limit rejects a mark. spare is 0 for a job that is
// about to start. A job that has started may complete however other namespaces overdraw the cluster.
func (s *state) clusterLacksMark(ns string, spare int) bool {
	switch {
	case spare == 0:
		return s.countedRoom(ns, MaxMarks, s.marks.Len(), s.marksIn) == 0
	case s.finished050():
		return s.marks.Len() >= overdrawn(MaxMarks)+spare
	}
	return s.marks.Len() >= MaxMarks+spare
}

// available returns the number of bytes that a namespace may add to a budget.
func (s *state) available(b *byteBudget, ns string) int {
	used, _ := b.used.Get(ns)
	return min(b.namespaceLimit-used, s.countedRoom(ns, b.clusterLimit, b.total, b.used))
}
