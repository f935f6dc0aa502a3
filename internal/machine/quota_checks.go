package machine

import (
	"slices"

	"github.com/coordd/coordd/pkg/idgen"
)

// This file enforces the quotas that operators set. The built-in limits are checked separately and
// first, so that a cluster without quotas applies its log exactly as earlier releases do.
// quota_reserves.go has the exceptions for a full namespace.

const (
	// spareSessionBytes lets a full namespace open the session that deletes marks or sequences.
	spareSessionBytes = 64 << 10
	// jobShare limits job records to a fraction of the byte quota. They are kept for weeks, and
	// would otherwise displace the locks.
	jobShare = 4
	// lockShare sizes the reserve for locks as a fraction of the byte quota.
	lockShare = 4
	// A session's window shrinks to narrowWindow while the cached replies of its namespace exceed
	// both the byte quota and minReplyBytes.
	narrowWindow  = 4
	minReplyBytes = 1 << 20
)

var resourceNouns = [NumResources]string{
	"sessions", "holds", "waiters", "marks", "retained lock.take results", "job records",
	"shard group records", "bytes of state",
}

// shortage describes a request for more of a resource than the quota allows.
type shortage struct {
	resource           Resource
	used, added, limit int64
}

// lacks returns nil if the quota has room for added more of a resource.
func (sp *space) lacks(r Resource, used, added int64) *shortage {
	if added <= 0 || used+added <= sp.quota[r] {
		return nil
	}
	return &shortage{resource: r, used: used, added: added, limit: sp.quota[r]}
}

func (sp *space) lacksBytes(added int64) *shortage { return sp.lacks(ResourceBytes, sp.bytes, added) }

// lacksObjects checks a count, and then the bytes that the new objects are charged.
func (sp *space) lacksObjects(r Resource, used, added int, bytes int64) *shortage {
	if short := sp.lacks(r, int64(used), int64(added)); short != nil {
		return short
	}
	return sp.lacksBytes(bytes)
}

func (m *Machine) overQuota(ns string, short *shortage) Reply {
	return m.fail(CodeQuota, "quota exceeded: namespace %s has %d %s and the request needs %d more, but the quota is %d%s",
		ns, short.used, resourceNouns[short.resource], short.added, short.limit, m.largestKindText(ns, short.resource))
}

// peekSpace returns the counters of a namespace without registering an empty namespace.
func (m *Machine) peekSpace(ns string) *space {
	if sp, ok := m.spaces[ns]; ok {
		return sp
	}
	return &space{name: ns, quota: m.quotas.of(ns)}
}

// sessionShortage checks the session that c opens.
func (m *Machine) sessionShortage(c *Command) *shortage {
	if m.quotas.records.Len() == 0 {
		return nil
	}
	sp := m.peekSpace(c.Namespace)
	if t := As[*Take](c.Body); t != nil {
		hold, _ := t.charges([]string{keyOf(c.Namespace, c.Name)})
		short := sp.lacksObjects(ResourceSessions, sp.sessions, 1, sessionCharge(t.Owner, nil)+takeCharge(t.Sealed)+hold)
		return m.acquireShortage(sp, &t.Acquire, short)
	}
	o := c.Body.(*Open)
	bytes := sessionCharge(o.Owner, o.Metadata)
	fewSessions := m.finished050() && sp.sessionBytes+bytes <= spareSessionBytes
	if fewSessions || sp.bytes+bytes-spareSessionBytes <= sp.quota[ResourceBytes] {
		bytes = 0
	}
	return m.unlessReserved(sp, sp.lacksObjects(ResourceSessions, sp.sessions, 1, bytes))
}

// acquireShortage returns what remains of a request's shortage, given the reserve for locks.
func (m *Machine) acquireShortage(sp *space, a *Acquire, short *shortage) *shortage {
	if short == nil || hasJobKey(a.Mode, a.Metadata) {
		return short
	}
	return m.unlessReserved(sp, short)
}

// acquireShortages checks whether a request may be granted, and whether the request may queue.
func (m *Machine) acquireShortages(s *session, a *Acquire, keys []string) (toHold, toWait *shortage) {
	sp := s.in
	if sp.quota == &unlimited {
		return nil, nil
	}
	granted, queued := a.charges(keys)
	toHold = m.acquireShortage(sp, a, sp.lacksObjects(ResourceHolds, sp.holds, len(keys), granted))
	if toHold != nil && m.reenters(s, a, keys[0]) {
		toHold = nil
	}
	if a.Wait != 0 {
		toWait = m.acquireShortage(sp, a, sp.lacksObjects(ResourceWaiters, sp.waiters, len(keys), queued))
	}
	return toHold, toWait
}

// reenters reports whether a request re-enters one of the session's holds, and so adds no hold.
func (m *Machine) reenters(s *session, a *Acquire, key string) bool {
	return a.Reentrant && slices.ContainsFunc(a.Holding, func(fence uint64) bool { return m.isHeldBy(s, key, fence) })
}

func (m *Machine) isHeldBy(s *session, key string, fence uint64) bool {
	h, ok := m.locks.Hold(key, fence)
	return ok && h.Live() && h.Session == s.id
}

// partyShortage checks a request that would wait at a barrier or latch.
func (sp *space) partyShortage(key string, exists bool) *shortage {
	bytes := partyCharge(key)
	if !exists {
		bytes += namedCharge(key)
	}
	return sp.lacksObjects(ResourceWaiters, sp.waiters, 1, bytes)
}

// poolBytes returns the charge of a pool, or 0 if the pool does not exist.
func (m *Machine) poolBytes(key string) int64 {
	if q, ok := m.pools.Get(key); ok {
		return poolCharge(key, &q)
	}
	return 0
}

// workerShortage checks a lease, which may use a worker for the first time.
func (m *Machine) workerShortage(sp *space, key string) *shortage {
	q, exists := m.pools.Get(key)
	switch {
	case !exists:
		return sp.lacksBytes(poolCharge(key, &idgen.Pool{Used: 1}))
	case q.Used < q.Workers:
		return sp.lacksBytes(workerSlotBytes)
	}
	return nil
}

// groupShortage checks whether g may replace the stored record.
func (m *Machine) groupShortage(g *groupRecord) *shortage {
	sp := m.peekSpace(keyNamespace(g.key))
	short := sp.lacksObjects(ResourceShardGroups, sp.groups, 1, int64(g.size()))
	if old, ok := m.shards.records.Get(g.key); ok {
		short = sp.lacksBytes(int64(g.size() - old.size()))
	}
	if short == nil {
		return nil
	}
	// Group records must not open the reserve for more group records.
	groups, _ := m.shards.budget.used.Get(sp.name)
	return m.unlessDisplaced(sp, short, sp.recordBytes-int64(groups))
}

// jobAllowance is the room for the job records of a namespace.
type jobAllowance struct{ records, bytes int64 }

// jobAllowance is never below the usage, so that a lowered quota or an overdrawn cluster evicts no
// more than a new record needs.
func (m *Machine) jobAllowance(ns string) jobAllowance {
	sp := m.peekSpace(ns)
	used, _ := m.jobs.budget.used.Get(ns)
	budget := int64(used + m.available(&m.jobs.budget, ns))
	return jobAllowance{
		records: max(int64(sp.jobs), sp.quota[ResourceJobs]),
		bytes:   min(budget, max(int64(used), sp.quota[ResourceBytes]/jobShare)),
	}
}

// jobFits reports whether a namespace has room for one more job record of the given size.
func (m *Machine) jobFits(ns string, size int, allowed jobAllowance) bool {
	used, _ := m.jobs.budget.used.Get(ns)
	return int64(m.peekSpace(ns).jobs) < allowed.records && int64(used+size) <= allowed.bytes
}

// markLimit returns the number of marks at which a namespace can start no job.
func (s *state) markLimit(ns string) int {
	return int(min(s.quotas.of(ns)[ResourceMarks], MaxMarksPerNamespace))
}

// repliesFull defers a request while clients that do not acknowledge replies fill the namespace.
// QUOTA cannot bound the replies: a final rejection must itself be cached, or a delayed duplicate
// could be executed. WINDOW_FULL leaves the request outstanding. Guests are exempt, because a guest
// would retry with another seq. The window of a cleanup session is always narrow.
func (m *Machine) repliesFull(s *session, c *Command) bool {
	if s.in.replyBytes <= max(s.in.quota[ResourceBytes], minReplyBytes) && !m.onlyCleansUp(s) {
		return false
	}
	full := s.replies.len() >= narrowWindow && c.Seq != s.floor && !s.isGuest(c.Seq)
	return full && !m.freesState(s, c) && !m.hasOwnWindow(s, c)
}

func (m *Machine) narrowWindowFull(s *session) Reply {
	if m.onlyCleansUp(s) {
		return m.fail(CodeWindowFull,
			"a cleanup session can have only %d unacknowledged replies; the lowest outstanding seq is %d",
			narrowWindow, s.floor).withSeq(s.floor)
	}
	return m.fail(CodeWindowFull,
		"unacknowledged replies exceed the byte quota of namespace %s; the lowest outstanding seq is %d",
		s.namespace, s.floor).withSeq(s.floor)
}

// freesState reports whether a request ends the session, or one of its holds or waits.
func (m *Machine) freesState(s *session, c *Command) bool {
	key := keyOf(c.Namespace, c.Name)
	switch b := c.Body.(type) {
	case *Release, *Fail:
		return m.isHeldBy(s, key, releasedFence(b))
	case *Done:
		return m.isHeldBy(s, key, b.Fence)
	case *Cancel:
		t, ok := m.ticket(s.id, b.Ticket)
		return ok && t.state == TicketQueued
	}
	return c.Kind == KindSessionClose
}
