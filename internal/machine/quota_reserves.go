package machine

import "github.com/coordd/coordd/pkg/locks"

// This file holds the rule that a full quota never traps its owner. A command that frees or keeps
// state succeeds at any usage. If such a command needs a small new object, the object comes from a
// bounded reserve that commands which add state cannot use.

// CleanupMetadata is the key that marks a cleanup session, if the value is "true" and the session
// has no other metadata. A cleanup session opens in a full namespace, but cannot add state.
const CleanupMetadata = "coordd.cleanup"

// AddsState reports whether the purpose of a namespace's command is new state. Only such a command
// is subject to the quota.
func (c *Command) AddsState() bool {
	switch b := c.Body.(type) {
	case *Open:
		return !isCleanup(b.Metadata)
	case *Take:
		return !b.Abandon
	case *LatchSet:
		return b.Count > 0
	case *ShardReport:
		return !b.Exit
	}
	return kinds[c.Kind].adds
}

func isCleanup(metadata map[string]string) bool {
	return len(metadata) == 1 && metadata[CleanupMetadata] == "true"
}

// cleanupCounts counts the cleanup sessions of a namespace. Sessions that retain a response for
// retries are counted separately, so that they cannot displace those that close at once.
type cleanupCounts struct{ brief, retained int }

func (n *cleanupCounts) add(ttl int64, more int) {
	if ttl <= BriefCleanupTTL {
		n.brief += more
	} else {
		n.retained += more
	}
}

func (n *cleanupCounts) hasRoom(ttl int64) bool {
	if ttl <= BriefCleanupTTL {
		return n.brief < SpareBriefSessions
	}
	return ttl <= RetainedCleanupTTL && n.retained < SpareRetainedSessions
}

// reservesSession reports whether c opens a cleanup session for which the reserve has room.
func (m *Machine) reservesSession(c *Command) bool {
	o := As[*Open](c.Body)
	if o == nil || !isCleanup(o.Metadata) || !m.finished050() {
		return false
	}
	return m.peekSpace(c.Namespace).cleanups.hasRoom(o.TTL) && m.sessions.Len() < reserveCeiling(MaxSessions)
}

// reserveCeiling bounds the reserves of all namespaces together, given a limit of the cluster.
func reserveCeiling(limit int) int { return overdrawn(limit) + limit/8 }

// onlyCleansUp reports whether a session is barred from adding state.
func (m *Machine) onlyCleansUp(s *session) bool { return s.cleanup && m.finished050() }

func (m *Machine) rejectInCleanup(s *session) Reply {
	return m.fail(CodeQuota, "session %d is a cleanup session, which can only free or keep state; "+
		"open a session without the metadata %s", s.id, CleanupMetadata)
}

// withinReserve reports whether a reserve of the given size admits added more bytes. own is the
// usage of the objects that the reserve is for. The first condition holds however far the quota was
// lowered, and the second however much the objects used before the namespace filled up.
func withinReserve(reserve, own, used, quota, added int64) bool {
	return own+added <= reserve || used+added-reserve <= quota
}

// reservesValue reports whether a leader's value may grow in a full namespace.
func (m *Machine) reservesValue(sp *space, growth int64) bool {
	return m.finished050() && withinReserve(SpareValueBytes, sp.valueBytes, sp.bytes, sp.quota[ResourceBytes], growth)
}

// cancelsEarly reports whether a record blocks a key that had no pending request.
func (t *takeRecord) cancelsEarly() bool { return t.session == 0 && t.terms.linger == 0 }

// lacksBlockedKey reports whether the limits leave no room for a record that blocks a key.
func (m *Machine) lacksBlockedKey(sp *space) bool {
	return sp.remembered >= MaxRememberedPerNamespace || m.clusterLacksResult(sp.name) ||
		sp.lacksObjects(ResourceTakes, sp.remembered, 1, takeCharge(nil)) != nil
}

// reservesBlockedKey reports whether the reserve has room to block a key without a pending request.
func (m *Machine) reservesBlockedKey(sp *space) bool {
	if !m.finished050() || m.remembered() >= reserveCeiling(MaxRemembered) {
		return false
	}
	countLimit := min(sp.quota[ResourceTakes], MaxRememberedPerNamespace)
	nearQuota := int64(sp.remembered) < countLimit+SpareBlockedKeys &&
		sp.bytes-(SpareBlockedKeys-1)*takeCharge(nil) <= sp.quota[ResourceBytes]
	belowCeiling := sp.remembered < MaxRememberedPerNamespace+SpareBlockedKeys
	return belowCeiling && (nearQuota || sp.earlyCancels < SpareBlockedKeys)
}

// cancelInPlace ends a queued lock.take in a full namespace, and turns its record into one that
// blocks the key. If the sender closed the session instead, another request could use the freed
// room before the key is blocked. cancelInPlace reports false if it changed nothing.
func (m *Machine) cancelInPlace(c *Command, t *takeRecord, until int64) bool {
	// With linger, the sender has agreed that the session ends with its only request.
	if !m.finished050() || t.until == 0 || t.terms.linger == 0 || t.fence != 0 {
		return false
	}
	s, live := m.sessions.Get(t.session)
	if !live || s.quotaUsed() != 1 || s.waits != 1 || !m.lacksBlockedKey(s.in) {
		return false
	}
	m.close(s, c)
	blocked := &takeRecord{id: t.id, hash: t.hash, namespace: t.namespace, until: max(until, t.until), terms: t.terms}
	m.addTakeRecord(blocked)
	m.due.Set(blocked.due())
	return true
}

// lockReserve returns the bytes that locks, elections and shards may use above a byte quota.
func lockReserve(quota int64) int64 { return quota / lockShare }

// unlessReserved returns nil if the reserve for locks covers a shortage, and short otherwise. The
// reserve opens once records, which stay for weeks, use more than its size. A new job must not use
// the reserve.
func (m *Machine) unlessReserved(sp *space, short *shortage) *shortage {
	if short == nil {
		return nil
	}
	return m.unlessDisplaced(sp, short, sp.recordBytes)
}

// unlessDisplaced is like unlessReserved, given the bytes of the records that displace the request.
func (m *Machine) unlessDisplaced(sp *space, short *shortage, records int64) *shortage {
	reserve := lockReserve(short.limit)
	if short.resource != ResourceBytes || !m.finished050() || records <= reserve {
		return short
	}
	// The sessions of rejected jobs must not use up the reserve.
	used := sp.bytes - min(sp.sessionBytes, spareSessionBytes)
	if withinReserve(reserve, used-records, used, short.limit, short.added) {
		return nil
	}
	return short
}

// marksOutgrow reports whether a hold may owe its grant to the reserve for locks, while the marks
// of its namespace exceed the byte quota by more than slack. A hold without a job key is not known
// to be a job, and could otherwise add marks without regard to the byte quota.
func (s *state) marksOutgrow(ns string, h *locks.Hold, slack int64) bool {
	if !s.finished050() || isJob(h) || h.Since <= s.quotas.changed {
		return false
	}
	used, _ := s.markBytes.Get(ns)
	return int64(used)-slack > s.quotas.of(ns)[ResourceBytes]
}

// hasOwnWindow reports whether a request that adds no state may pass the narrowed window. Each such
// kind has a narrow window of its own, which the replies to other kinds cannot fill.
func (m *Machine) hasOwnWindow(s *session, c *Command) bool {
	if !m.finished050() || s.cleanup || c.AddsState() {
		return false
	}
	// A cancel may also store a tombstone, but has a reply of its own.
	return s.replies.count(c.Kind) < narrowWindow
}
