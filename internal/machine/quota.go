package machine

// space holds the usage counters of a namespace. It is derived from the state and is not part of
// any view.
type space struct {
	name               string
	sessions           int
	seqs               int
	holds              int // including delayed holds
	waiters            int // queue positions, plus tickets at barriers and latches
	barriersAndLatches int // barriers and latches
	pools              int
	remembered         int // retained acquire records, plus groups of spent nonces
	spent              int // spent nonces
	numbers            int // reserved or returned numbers
	jobs               int // job records
	groups             int // records of shard groups

	cleanups     cleanupCounts // the cleanup sessions among sessions
	earlyCancels int           // the part of remembered that blocks keys without a request

	bytes        int64 // the charges of all objects; see quota_bytes.go
	replyBytes   int64 // the part of bytes that cached replies are charged
	sessionBytes int64 // the part that sessions are charged
	recordBytes  int64 // the part that outlives sessions: marks, records, sequences, pools, barriers and latches
	valueBytes   int64 // the length of the values of all holds

	holdBytes, waiterBytes, takeBytes, barrierLatchBytes int64 // only for bytesByKind

	quota *Amounts // caches quotaTable.of
}

// space returns the counters of a namespace.
func (m *Machine) space(ns string) *space {
	sp, ok := m.spaces[ns]
	if !ok {
		sp = &space{name: ns, quota: m.quotas.of(ns)}
		m.spaces[ns] = sp
		m.spaceNames.Insert(ns)
	}
	return sp
}

// dropIfEmpty removes the counters of an empty namespace.
func (m *Machine) dropIfEmpty(sp *space) {
	if *sp == (space{name: sp.name, quota: sp.quota}) {
		delete(m.spaces, sp.name)
		m.spaceNames.Delete(sp.name)
	}
}

// eachSpace calls f for the counters of each namespace.
func (m *Machine) eachSpace(f func(*space)) {
	m.spaceNames.Ascend("\x00", func(ns string) bool {
		f(m.spaces[ns])
		return true
	})
}

// sessionsIn returns the number of sessions in a namespace.
func (m *Machine) sessionsIn(ns string) int {
	if sp, ok := m.spaces[ns]; ok {
		return sp.sessions
	}
	return 0
}

// places returns the total number of holds and waiters.
func (s *state) places() int {
	return s.locks.Holds() + s.locks.Waiting() + s.barriers.Waiting() + s.latches.Waiting()
}

// ticketQuota rejects a request if n more holds or queue positions would exceed a quota. Namespace
// quotas apply only to entries of version 2 and later.
func (m *Machine) ticketQuota(s *session, n int) (Reply, bool) {
	switch {
	case s.quotaUsed()+n > MaxTicketsPerSession:
		return m.sessionQuotaExceeded(s), false
	case m.places()+n > MaxTickets && m.clusterLacksTickets(s.namespace, n):
		return m.fail(CodeQuota, "quota exceeded: the cluster has %d holds and waiters", m.places()), false
	case m.version < 2:
	case s.in.holds+n > MaxHoldsPerNamespace:
		return m.fail(CodeQuota, "quota exceeded: namespace %s has %d holds", s.namespace, s.in.holds), false
	case s.in.waiters+n > MaxWaitersPerNamespace:
		return m.fail(CodeQuota, "quota exceeded: namespace %s has %d waiters", s.namespace, s.in.waiters), false
	}
	return Reply{}, true
}

// quotaUsed returns the number of the session's holds, waiters and reserved numbers.
func (s *session) quotaUsed() int { return s.holds + s.waits + s.numbers }

func (m *Machine) sessionQuotaExceeded(s *session) Reply {
	if s.numbers > 0 {
		return m.fail(CodeQuota, "quota exceeded: the session has %d holds and waiters, and %d reserved numbers",
			s.holds+s.waits, s.numbers)
	}
	return m.fail(CodeQuota, "quota exceeded: the session has %d holds and waiters", s.holds+s.waits)
}

// barrierLatchQuota rejects a new barrier or latch that would exceed the quota.
func (m *Machine) barrierLatchQuota(s *session) (Reply, bool) {
	if s.in.barriersAndLatches >= MaxBarriersAndLatches {
		return m.fail(CodeQuota, "quota exceeded: namespace %s has %d barriers and latches",
			s.namespace, s.in.barriersAndLatches), false
	}
	return Reply{}, true
}

// addWaits counts n queue positions.
func (s *session) addWaits(n int) { s.waits += n; s.in.waiters += n }

// removeWaits reverses addWaits.
func (s *session) removeWaits(n int) { s.waits -= n; s.in.waiters -= n }

// addHolds counts n holds.
func (s *session) addHolds(n int) { s.holds += n; s.in.holds += n }
